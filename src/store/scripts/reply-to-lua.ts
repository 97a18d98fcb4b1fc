/**
 * Converts a command's reply for a script, as Redis does for RESP2, or for RESP3 after `redis.setresp(3)`.
 */
import { doubleText, javaScriptText } from '../base/double.ts';
import type { Lua, State } from './lua.ts';
import { type Recording, TOKEN } from '../recording.ts';

/** Pushes one value. Recursive, because the replies of commands have only a few levels. */
export function pushReply(lua: Lua, state: State, reply: Recording, protocol: 2 | 3): void {
  new Pusher(lua, state, reply, protocol).push();
}

class Pusher {
  readonly #lua: Lua;
  readonly #state: State;
  readonly #reply: Recording;
  readonly #protocol: 2 | 3;
  #at = 0;

  constructor(lua: Lua, state: State, reply: Recording, protocol: 2 | 3) {
    this.#lua = lua;
    this.#state = state;
    this.#reply = reply;
    this.#protocol = protocol;
  }

  push(): void {
    const { api } = this.#lua;
    const state = this.#state;
    const at = this.#at++;
    const word = at < this.#reply.length ? (this.#reply.tokens[at] as number) : TOKEN.null;
    const value = this.#reply.valueAt(at);
    this.#lua.checkStack(state, 5, 'in a reply');
    switch (word) {
      case TOKEN.integer:
        // A 64-bit integer becomes a double, like all numbers in Lua.
        api.lua_pushnumber(state, Number(value));
        return;
      case TOKEN.bulk:
        this.#lua.pushString(state, String(value));
        return;
      case TOKEN.simple:
        this.#wrapped('ok', String(value));
        return;
      case TOKEN.error:
        this.#wrapped('err', String(value));
        return;
      case TOKEN.null:
      case TOKEN.nullArray:
        if (this.#protocol === 3) api.lua_pushnil(state);
        else api.lua_pushboolean(state, 0);
        return;
      case TOKEN.boolean:
        if (this.#protocol === 3) api.lua_pushboolean(state, value === true ? 1 : 0);
        else api.lua_pushnumber(state, value === true ? 1 : 0);
        return;
      case TOKEN.double:
        this.#double(Number(value), this.#reply.digitsAt(at));
        return;
      case TOKEN.bigNumber:
        if (this.#protocol === 3) this.#wrapped('big_number', String(value));
        else this.#lua.pushString(state, String(value));
        return;
      case TOKEN.verbatim:
        this.#verbatim(String(value));
        return;
      case TOKEN.array:
        this.#array(Number(value));
        return;
      case TOKEN.map:
        if (this.#protocol === 3) this.#map(Number(value));
        else this.#array(2 * Number(value));
        return;
      case TOKEN.set:
        if (this.#protocol === 3) this.#set(Number(value));
        else this.#array(Number(value));
        return;
      case TOKEN.pairs:
        if (this.#protocol === 3) this.#array(Number(value));
        else this.#flat(Number(value));
        return;
      case TOKEN.names:
        if (this.#protocol === 3) this.#map(Number(value));
        else this.#array(Number(value));
        return;
      case TOKEN.pair:
      case TOKEN.named:
        this.#array(2);
        return;
    }
  }

  #wrapped(field: string, text: string): void {
    this.#lua.api.lua_createtable(this.#state, 0, 0);
    this.#lua.pushString(this.#state, text);
    this.#lua.setField(this.#state, -2, field);
  }

  #double(value: number, digits: string | undefined): void {
    if (this.#protocol === 2) {
      const textOf = this.#lua.host?.hasRedisNumbers === true ? doubleText : javaScriptText;
      this.#lua.pushString(this.#state, digits ?? textOf(value));
      return;
    }
    this.#lua.api.lua_createtable(this.#state, 0, 0);
    this.#lua.pushNumber(this.#state, value, false);
    this.#lua.setField(this.#state, -2, 'double');
  }

  #verbatim(text: string): void {
    if (this.#protocol === 2) {
      this.#lua.pushString(this.#state, text.slice(4));
      return;
    }
    this.#lua.api.lua_createtable(this.#state, 0, 0);
    this.#lua.api.lua_createtable(this.#state, 0, 0);
    this.#lua.pushString(this.#state, text.slice(4));
    this.#lua.setField(this.#state, -2, 'string');
    this.#lua.pushString(this.#state, text.slice(0, 3));
    this.#lua.setField(this.#state, -2, 'format');
    this.#lua.setField(this.#state, -2, 'verbatim_string');
  }

  #array(length: number): void {
    this.#lua.api.lua_createtable(this.#state, 0, 0);
    for (let index = 1; index <= length; index++) {
      this.push();
      this.#lua.api.lua_rawseti(this.#state, -2, index);
    }
  }

  /** Pushes pairs as a flat array. */
  #flat(pairs: number): void {
    this.#lua.api.lua_createtable(this.#state, 0, 0);
    for (let pair = 0; pair < pairs; pair++) {
      this.#at++;
      for (let index = 1; index <= 2; index++) {
        this.push();
        this.#lua.api.lua_rawseti(this.#state, -2, 2 * pair + index);
      }
    }
  }

  /** Pushes `{map = {…}}`. */
  #map(pairs: number): void {
    const { api } = this.#lua;
    api.lua_createtable(this.#state, 0, 0);
    api.lua_createtable(this.#state, 0, 0);
    for (let pair = 0; pair < pairs; pair++) {
      if (this.#at < this.#reply.length && this.#reply.tokens[this.#at] === TOKEN.named) this.#at++;
      this.push();
      this.push();
      api.lua_rawset(this.#state, -3);
    }
    this.#lua.setField(this.#state, -2, 'map');
  }

  /** Pushes `{set = {[member] = true}}`. */
  #set(members: number): void {
    const { api } = this.#lua;
    api.lua_createtable(this.#state, 0, 0);
    api.lua_createtable(this.#state, 0, 0);
    for (let member = 0; member < members; member++) {
      this.push();
      api.lua_pushboolean(this.#state, 1);
      api.lua_rawset(this.#state, -3);
    }
    this.#lua.setField(this.#state, -2, 'set');
  }
}
