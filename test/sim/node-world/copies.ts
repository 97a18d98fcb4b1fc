/**
 * Copies of the program, one for each process. Everything that a module remembers (a cache, a counter, an
 * object made at first use) belongs to one process and ends with it, so it can make nodes differ. Nodes with
 * shared modules would never differ.
 *
 * Node.js never unloads a module. So all modules are bundled into one function and become its local
 * variables. Each call makes a fresh copy in a few milliseconds, and garbage collection removes it. V8 keeps
 * the compiled code.
 */
import { fileURLToPath, pathToFileURL } from 'node:url';
import { Script } from 'node:vm';
import { rolldown } from 'rolldown';
import { mutated } from '../../mutation/mutate.ts';
import type * as program from './program.ts';

export type Program = typeof program;

type Evaluate = (exports: object, require: (name: string) => unknown, math: Math) => Program;

/**
 * Modules that all copies share. For speed: the core and the log, which remember nothing outside their
 * objects, and the interpreter of scripts, which is compiled once. A copy cannot load the packages for JSON.
 * The heap is that of the simulator, and its observers are never released. Failures are the simulator's own
 * class.
 */
const COMMON =
  /\/src\/(raft|wal|memory)\/|\/src\/server\/version\.ts$|\/src\/store\/(scripts\/interpreter|json\/packages)\.ts$|\/test\/sim\/failure\.ts$/;

/** Endless scripts are stopped after fewer steps, because they run on every node and in every replay. */
const LIMITS = /\/src\/store\/(scripts\/engine|replicated\/settings)\.ts$/;
const STEPS = /(?<=(?:_STEPS_MAX|OLD_STEP_LIMIT|STEP_LIMIT_DEFAULT) = )[\d_]+(?=;)/g;
const STEPS_MAX = '2_000_000';

async function bundled(): Promise<{ readonly code: string; readonly imports: readonly string[] }> {
  const build = await rolldown({
    input: fileURLToPath(new URL('program.ts', import.meta.url)),
    platform: 'node',
    checks: { pluginTimings: false },
    plugins: [
      {
        name: 'common modules',
        async resolveId(source, importer) {
          const resolved = await this.resolve(source, importer, { skipSelf: true });
          if (resolved === null || !COMMON.test(resolved.id)) return resolved;
          return { id: pathToFileURL(resolved.id).href, external: true };
        },
        transform(source, id) {
          const code = mutated(id, source);
          return LIMITS.test(id) ? code.replaceAll(STEPS, STEPS_MAX) : code;
        },
      },
    ],
  });
  const { output } = await build.generate({ format: 'cjs' });
  await build.close();
  return output[0];
}

async function prepared(): Promise<(math: Math) => Program> {
  const { code, imports } = await bundled();
  const common = new Map<string, unknown>();
  for (const name of imports) common.set(name, await import(name));
  const script = new Script(`(function (exports, require, Math) {${code}\nreturn exports; })`, {
    filename: 'program.js',
  });
  const evaluate = script.runInThisContext() as Evaluate;
  return (math) => evaluate({}, (name) => common.get(name), math);
}

const copy = await prepared();

/** Functions whose last bits the language does not specify. */
const INEXACT = [
  'log',
  'log2',
  'log10',
  'log1p',
  'exp',
  'expm1',
  'pow',
  'sin',
  'cos',
  'tan',
  'atan',
  'atan2',
] as const;

/** Results of another processor: the last bit is different. */
const OTHER_MATH: Math = Object.create(Math) as Math;
for (const name of INEXACT) {
  const exact: (...numbers: number[]) => number = Math[name];
  const inexact = (...numbers: number[]): number => {
    const result = exact(...numbers);
    return Number.isInteger(result) ? result : result * (1 + Number.EPSILON);
  };
  Object.defineProperty(OTHER_MATH, name, { value: inexact });
}

/** Returns a fresh copy of the program. `other`: for a processor whose results differ in the last bit. */
export function newProgram(other: boolean): Program {
  return copy(other ? OTHER_MATH : Math);
}
