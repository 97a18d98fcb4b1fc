/** Runs the shell blocks of docs/tutorial.md in one bash, and compares their output with the page. */
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { hasTool } from '../../support/tools.ts';
import { examplesOf, Reader, ROOT } from '../../support/examples.ts';
import { freePort } from '../../support/ports.ts';

/** Reads may run during an election or a membership change, so the test repeats them as a reader would. */
const REPEATABLE = /^kvorum (?:status|repl \S+ GET) /;

/** Masks what differs between runs in the output of `kvorum status`: roles, terms, indexes and padding. */
function masked(output: string): string {
  return output
    .trim()
    .replaceAll('\r', '')
    .replaceAll(/ (?:leader|follower)(?: +\d+){5} /g, ' voter ')
    .replaceAll(/ +/g, ' ');
}

/** Returns a function that runs commands in a stand-in for the checkout, and returns their output. */
function inCheckout(): (commands: string) => Promise<string> {
  const reader = new Reader({}, ['node_modules/.bin']);
  symlinkSync(join(ROOT, 'dist'), join(reader.cwd, 'dist'));
  return async (commands) => {
    // The client formats replies differently on a terminal, which `script` provides.
    const typed = commands.replace(/^kvorum (repl .+)/, 'script -qec "${BASH_ALIASES[kvorum]} $1" /dev/null');
    const { code, out, err } = await reader.type(typed);
    return code === 0 ? masked(out) : `${out}${err}exit status ${code}`;
  };
}

test.skipIf(!hasTool('curl') || !hasTool('script'))(
  'the commands of the tutorial print the output that the tutorial shows',
  async () => {
    const first = await freePort(4);
    const steps = examplesOf('docs/tutorial.md', (page) =>
      page.replaceAll(
        /\b(638|700)([1-4])\b/g,
        (_, kind, node) => `${first + Number(node) - 1 + (kind === '700' ? 1000 : 0)}`,
      ),
    );
    expect(new Set(steps.map(({ language }) => language))).toEqual(new Set(['sh']));
    const run = inCheckout();
    for (const { source: commands, shown = '' } of steps) {
      if (REPEATABLE.test(commands))
        await expect.poll(() => run(commands), { message: commands }).toBe(masked(shown));
      else expect(await run(commands), commands).toBe(masked(shown));
    }
  },
);
