/** Rewrites a command that has run tentatively, so that it has the same effect when it is committed. */

/** Whether the effect of the command depends on randomness or time. `name` is in lower case. */
export function makesChoice(name: string): boolean {
  return name === 'spop' || name === 'xadd';
}

/** Replaces the choice of such a command with its result. `replied`: the strings of its reply. */
export function withChoice(
  name: string,
  args: readonly string[],
  replied: readonly string[],
): readonly string[] {
  const [first] = replied;
  if (first === undefined) return args;
  return name === 'spop' ? ['SREM', args[1] ?? '', ...replied] : args.with(positionOfId(args), first);
}

/** Returns the position of the id in a valid XADD: the first argument that is not an option or its value. */
function positionOfId(args: readonly string[]): number {
  return args.findIndex(
    (arg, at) =>
      at >= 2 &&
      /^[^a-z~=]/i.test(arg) &&
      (at === 2 || !/^(?:maxlen|minid|limit|~|=)$/i.test(args[at - 1] ?? '')),
  );
}
