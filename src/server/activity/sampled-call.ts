/** What HOTKEYS and the traffic samples keep of a command. */
import type { Permissions } from '../../store/acl/permissions.ts';
import { copyOf } from '../../store/base/latin1.ts';
import { type CommandSpec, keysOf } from '../../store/command.ts';

const KEYS_MAX = 1000;
const KEY_BYTES_MAX = 512;

export function sampledKeys(command: CommandSpec, args: readonly string[]): string[] {
  // The "key" of SPUBLISH is a channel, which key patterns do not protect.
  return command.channels === undefined ? keysOf(command, args).slice(0, KEYS_MAX) : [];
}

/** Returns a copy, because the key may be a slice of a large request. */
export function keptName(key: string): string {
  return copyOf(key.length > KEY_BYTES_MAX ? `${key.slice(0, KEY_BYTES_MAX)}...` : key);
}

/** A truncated name may match a pattern that its key does not. `database`: null if it is unknown. */
export function maySeeName(permissions: Permissions, name: string, database: number | null): boolean {
  return permissions.mayRead(name.length > KEY_BYTES_MAX ? null : name, database);
}

/** Returns the size of a command in RESP. */
export function requestBytes(args: readonly string[]): number {
  let bytes = `*${args.length}\r\n`.length;
  for (const { length } of args) bytes += String(length).length + length + '$\r\n\r\n'.length;
  return bytes;
}
