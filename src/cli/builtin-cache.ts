/**
 * Node ships its built-in modules with compiled code, which V8 rejects if any of its flags differs from the
 * default. With the flags of `own-process.ts`, compiling those modules would take 5 % of a start.
 * The same holds for `compile-cache.ts`: commands that start with those flags share a cache, and would
 * reject each other's code unless all load their modules with the defaults.
 */
import { setFlagsFromString } from 'node:v8';

/** The defaults of those flags. V8 reads the sizes only when it creates a heap. */
const DEFAULTS: Readonly<Record<string, string>> = {
  '--initial-old-space-size': '--initial-old-space-size=0',
  '--max-old-space-size': '--max-old-space-size=0',
  '--max-semi-space-size': '--max-semi-space-size=0',
  '--min-semi-space-size': '--min-semi-space-size=0',
  '--no-allocation-site-pretenuring': '--allocation-site-pretenuring',
};

/** Runs `load` while those flags have their defaults. It must start no thread, and serve no request. */
export async function withDefaultFlags<Result>(load: () => Promise<Result>): Promise<Result> {
  const defaultOf = (flag: string): string | undefined => DEFAULTS[flag.replace(/=.*/, '')];
  const flags = process.execArgv.filter(defaultOf);
  for (const flag of flags) setFlagsFromString(defaultOf(flag) ?? flag);
  try {
    return await load();
  } finally {
    for (const flag of flags) setFlagsFromString(flag);
  }
}
