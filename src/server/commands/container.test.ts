import { expect, test } from 'vitest';
import { container } from './container.ts';

test.for([
  ['2.8.13', '5.0.0'],
  ['6.2.0', '6.2.0'],
  ['10.0.0', '10.0.0'],
] as const)('a command of Redis %s has HELP since %s', ([since, expected]) => {
  const { subcommands } = container('server', { name: 'sample', summary: '', since }, []);
  expect(subcommands).toMatchObject([{ name: 'sample|help', since: expected }]);
});
