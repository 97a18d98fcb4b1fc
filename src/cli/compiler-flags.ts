/**
 * Makes V8 optimize the code of a node or a gateway sooner. Much of that code runs only once for each log
 * entry, and returns early. With V8's defaults it is still unoptimized after tens of thousands of entries,
 * and again for as long after each deoptimization.
 */
import { setFlagsFromString } from 'node:v8';
import { nodeFlag } from '../memory/node-flags.ts';

const FLAGS = {
  maglev: { '--invocation-count-for-maglev': 100, '--minimum-invocations-after-ic-update': 100 },
  turbofan: { '--invocation-count-for-turbofan': 400 },
} as const;

/**
 * Call for Maglev when the node has started, because optimizing the code that loads it would only delay that.
 * Call for Turbofan when load arrives, because it would take nearly half the CPU time of the first idle
 * minutes. Flags that Node was started with keep their values.
 */
export function optimizeSooner(compiler: keyof typeof FLAGS): void {
  for (const [name, value] of Object.entries(FLAGS[compiler]))
    if (nodeFlag(name) === undefined) setFlagsFromString(`${name}=${value}`);
}
