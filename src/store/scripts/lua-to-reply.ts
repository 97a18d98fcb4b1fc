/** Converts the result of a script to the reply for its client. */
import { MAX_STRING_BYTES } from '../base/bytes.ts';
import { cString } from '../base/c-string.ts';
import { TYPE, type Lua, type State } from './lua.ts';
import { toInt64 } from './numbers.ts';
import { type Recording, TOKEN } from '../recording.ts';

const WORD_STEPS = 100;
const RESULT_BYTE_STEPS = 0.5;
/** Error for a result that is nested so deeply that Lua's stack is full. */
const TOO_DEEP = 'ERR reached lua stack limit';
const FORMAT_CHARACTERS = 3;

/** A table that is being written. The stack has the table and, for maps and sets, the last key. */
interface Open {
  readonly kind: 'array' | 'map' | 'set';
  /** Position of the table's opening token in the recording. */
  readonly at: number;
  count: number;
  /** For a map: the key was written, and its value is on the stack. */
  keyed: boolean;
}

/**
 * Pops the top value from the stack and writes it as a reply. `protocol` is the script's RESP version, which
 * determines how booleans are written.
 */
export function recordResult(lua: Lua, state: State, reply: Recording, protocol: 2 | 3): void {
  const open: Open[] = [];
  const writer = new ResultWriter(lua, state, reply, protocol);
  // Not recursive, because tables may be nested as deeply as Lua's stack allows.
  let opened = writer.value();
  for (;;) {
    if (opened !== null) open.push(opened);
    const table = open.at(-1);
    if (table === undefined) return;
    if (writer.step(table)) {
      opened = writer.value();
      continue;
    }
    opened = null;
    reply.close(table.at, table.count);
    open.pop();
  }
}

class ResultWriter {
  readonly #lua: Lua;
  readonly #state: State;
  readonly #reply: Recording;
  readonly #protocol: 2 | 3;

  constructor(lua: Lua, state: State, reply: Recording, protocol: 2 | 3) {
    this.#lua = lua;
    this.#state = state;
    this.#reply = reply;
    this.#protocol = protocol;
  }

  /** Pushes the table's next value. At the end, removes the table from the stack and returns false. */
  step(table: Open): boolean {
    const { api } = this.#lua;
    const state = this.#state;
    switch (table.kind) {
      case 'array':
        api.lua_rawgeti(state, -1, table.count + 1);
        if (api.lua_type(state, -1) === TYPE.nil) {
          api.lua_settop(state, -3);
          return false;
        }
        table.count++;
        return true;
      case 'map':
        if (table.keyed) {
          // A copy of the map key has been written to the reply, and the key's value is on top of the stack.
          table.keyed = false;
          return true;
        }
        if (api.lua_next(state, -2) === 0) {
          api.lua_settop(state, -3);
          return false;
        }
        table.count++;
        table.keyed = true;
        api.lua_pushvalue(state, -2);
        return true;
      case 'set':
        if (api.lua_next(state, -2) === 0) {
          api.lua_settop(state, -3);
          return false;
        }
        table.count++;
        api.lua_settop(state, -2);
        api.lua_pushvalue(state, -1);
        return true;
    }
  }

  /**
   * Pops the top value from the stack and writes it. An array, map or set stays on the stack instead, and is
   * returned as an open table.
   */
  value(): Open | null {
    const { api } = this.#lua;
    const state = this.#state;
    const reply = this.#reply;
    this.#lua.charge(WORD_STEPS);
    if (api.lua_checkstack(state, 4) === 0) reply.error(TOO_DEEP);
    else {
      switch (api.lua_type(state, -1)) {
        case TYPE.string: {
          const text = this.#lua.string(state, -1, 0, MAX_STRING_BYTES);
          this.#lua.charge(text.length >> 2);
          this.#lua.holdReply(reply.bytes + text.length);
          reply.bulk(text);
          break;
        }
        case TYPE.boolean: {
          const value = api.lua_toboolean(state, -1) !== 0;
          if (this.#protocol === 3) reply.boolean(value);
          else if (value) reply.integer(1);
          else reply.bulk(null);
          break;
        }
        case TYPE.number:
          reply.integer(toInt64(api.lua_tonumber(state, -1)));
          break;
        case TYPE.table: {
          const opened = this.#table();
          if (opened !== null) return opened;
          break;
        }
        default:
          reply.bulk(null);
      }
    }
    api.lua_settop(state, -2);
    return null;
  }

  /** Writes the table on top of the stack, which is an array or represents another reply type. */
  #table(): Open | null {
    const { api } = this.#lua;
    const state = this.#state;
    const reply = this.#reply;
    if (this.#field('err', TYPE.string)) {
      reply.error(errorLine(this.#withinLimit(this.#takeText())));
      return null;
    }
    if (this.#field('ok', TYPE.string)) {
      reply.simple(line(this.#withinLimit(this.#takeText())));
      return null;
    }
    if (this.#field('double', TYPE.number)) {
      reply.double(api.lua_tonumber(state, -1));
      api.lua_settop(state, -2);
      return null;
    }
    if (this.#field('big_number', TYPE.string)) {
      reply.bigNumber(line(this.#withinLimit(this.#takeString())));
      return null;
    }
    if (this.#field('verbatim_string', TYPE.table)) {
      const written = this.#verbatim();
      api.lua_settop(state, -2);
      if (written) return null;
    }
    for (const kind of ['map', 'set'] as const) {
      if (!this.#field(kind, TYPE.table)) continue;
      api.lua_pushnil(state);
      return { kind, at: reply.open(TOKEN[kind]), count: 0, keyed: false };
    }
    return { kind: 'array', at: reply.open(TOKEN.array), count: 0, keyed: false };
  }

  /** Pushes the field and returns true if the field has this type. */
  #field(name: string, type: number): boolean {
    this.#lua.rawGetField(this.#state, -1, name);
    if (this.#lua.api.lua_type(this.#state, -1) === type) return true;
    this.#lua.api.lua_settop(this.#state, -2);
    return false;
  }

  #verbatim(): boolean {
    const { api } = this.#lua;
    if (!this.#field('format', TYPE.string)) return false;
    const format = this.#takeText();
    if (!this.#field('string', TYPE.string)) return false;
    this.#reply.verbatim(
      format.slice(0, FORMAT_CHARACTERS).padEnd(FORMAT_CHARACTERS),
      this.#withinLimit(this.#lua.string(this.#state, -1, RESULT_BYTE_STEPS)),
    );
    api.lua_settop(this.#state, -2);
    return true;
  }

  /** Returns the text if adding it keeps the reply within the memory limit. Otherwise stops the script. */
  #withinLimit(text: string): string {
    if (this.#lua.countsAll) this.#lua.holdReply(this.#reply.bytes + text.length);
    return text;
  }

  #takeString(): string {
    const text = this.#lua.string(this.#state, -1, RESULT_BYTE_STEPS);
    this.#lua.api.lua_settop(this.#state, -2);
    return text;
  }

  /** Like a C string, the text ends at a zero byte. */
  #takeText(): string {
    return cString(this.#takeString());
  }
}

const LINE_ENDS = /[\r\n]/;
const BLANK = 0x20;

function isLineEnd(code: number): boolean {
  return code === 0x0a || code === 0x0d;
}

/**
 * Replaces line breaks with spaces, byte by byte. A regular expression with a million matches would take a
 * second.
 */
function line(text: string): string {
  if (!LINE_ENDS.test(text)) return text;
  const bytes = Buffer.from(text, 'latin1');
  for (let at = 0; at < bytes.length; at++) if (isLineEnd(bytes[at] ?? 0)) bytes[at] = BLANK;
  return bytes.toString('latin1');
}

/**
 * Removes trailing line breaks. A regular expression would be slow, because it would also try every run of
 * line breaks inside the text.
 */
export function withoutLastLineEnds(text: string): string {
  let end = text.length;
  while (end > 0 && isLineEnd(text.charCodeAt(end - 1))) end--;
  return text.slice(0, end);
}

/** Converts a text to a single line, as Redis does for errors. */
export function errorLine(text: string): string {
  return line(withoutLastLineEnds(text));
}
