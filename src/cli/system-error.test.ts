import { expect, test } from 'vitest';
import { throwCliError, throwOutputError } from './system-error.ts';

const failure = (code: string): Error => Object.assign(new Error(`${code}: open 'x.1a2b.part'`), { code });

test.each(['EACCES', 'EROFS'])('%s for an output file names its directory, and standard output', (code) => {
  expect(() => throwOutputError('/app/x', failure(code))).toThrow(
    /^\/app\/x: this user can't create files in \/app .*pass - /,
  );
});

test('a missing directory of an output file is named, instead of the temporary file', () => {
  expect(() => throwOutputError('/app/x', failure('ENOENT'))).toThrow('the directory /app does not exist');
});

test('other errors of an output file keep their own remedy', () => {
  expect(() => throwOutputError('x', failure('ENOSPC'))).toThrow('free some space');
});

test('a denied permission has a remedy in every command', () => {
  expect(() => throwCliError(failure('EACCES'))).toThrow('choose another path');
});
