/** Starts programs in the installed project. */
import { inject } from 'vitest';
import { Program } from '../../support/processes.ts';
import { folder, stopAfterTest } from '../../support/resources.ts';

export const PROJECT: string = inject('hostProject');
/** Of one test in a runner. It only detects a hang. */
const TIMEOUT_MS = 20_000;

const JEST = ['node_modules/jest/bin/jest.js', `--testTimeout=${TIMEOUT_MS}`, '--runTestsByPath'];
const VITEST = ['node_modules/vitest/vitest.mjs', 'run', `--testTimeout=${TIMEOUT_MS}`];

/** For each runner: Node's arguments that run the test file with a name, such as `conformance`. */
export const RUNNERS: Readonly<Record<string, (name: string) => string[]>> = {
  'Jest with CommonJS': (name) => [...JEST, `jest/${name}.test.cjs`],
  'Jest with ES modules': (name) => ['--experimental-vm-modules', ...JEST, `jest/${name}.test.js`],
  'Jest with jsdom': (name) => [...JEST, `jest/${name}.test.cjs`, '--env=jsdom'],
  Vitest: (name) => [...VITEST, `vitest/${name}.test.js`],
  'Vitest with jsdom': (name) => [...VITEST, `vitest/${name}.test.js`, '--environment=jsdom'],
  'node:test': (name) => ['--test', `node/${name}.test.js`],
};

/** Has none of the variables of the Vitest that runs this suite. */
export function environmentOf(scratch: string): NodeJS.ProcessEnv {
  return {
    PATH: process.env['PATH'],
    HOME: scratch,
    TMPDIR: scratch,
    NO_COLOR: '1',
    NEXT_TELEMETRY_DISABLED: '1',
    SCRATCH: scratch,
    TIMEOUT_MS: `${TIMEOUT_MS}`,
  };
}

export function startNode(args: readonly string[], variables: NodeJS.ProcessEnv): Program {
  const env = { ...environmentOf(folder()), ...variables };
  return stopAfterTest(new Program(process.execPath, args, { cwd: PROJECT, env }), 'SIGTERM');
}
