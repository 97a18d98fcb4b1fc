/** Encodes a command of byte strings as a RESP array, for a file or a connection. */
export function encodeCommand(args: readonly string[]): Buffer {
  return Buffer.from(commandText(args), 'latin1');
}

/** Like {@link encodeCommand}, as a byte string. */
export function commandText(args: readonly string[]): string {
  let text = `*${args.length}\r\n`;
  for (const arg of args) text += `$${arg.length}\r\n${arg}\r\n`;
  return text;
}
