import { expect, test } from 'vitest';
import { withImpliedCommand } from './implied-command.ts';

test.each([
  ['--port 6380 --data-dir ./data', ['serve']],
  ['--data-dir=dev --insecure', ['serve']],
  ['--data-dir dev --misspelt 1', ['serve']],
  ['-file data.json', ['repl']],
  ['--file=data.json GET a', ['repl']],
  ['--port 6380 status', []],
  ['--port=6380 status', []],
  ['--insecure status', []],
  ['--help', []],
  ['--version', []],
  ['serve --port 6380', []],
])('"%s" implies the subcommand %j', (line, implied) => {
  const args = line.split(' ');
  expect(withImpliedCommand(['node', 'kvorum', ...args])).toEqual(['node', 'kvorum', ...implied, ...args]);
});
