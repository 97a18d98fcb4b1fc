/**
 * Makes V8 optimize a node's code sooner. Much of that code runs only once for each log entry, and returns
 * early. With V8's defaults it is still unoptimized after tens of thousands of entries, and again for as long
 * after each deoptimization.
 */
import { setFlagsFromString } from 'node:v8';
import { nodeFlag } from '../memory/node-flags.ts';

const FLAGS: Readonly<Record<string, number>> = {
  '--invocation-count-for-maglev': 100,
  '--invocation-count-for-turbofan': 400,
  '--minimum-invocations-after-ic-update': 100,
};

/**
 * Call when the node gets load. Optimizing the code that starts it would delay the start, and optimizing its
 * timers would double the CPU time of its first idle minutes. Flags that Node was started with keep their
 * values.
 */
export function optimizeSooner(): void {
  for (const [name, value] of Object.entries(FLAGS))
    if (nodeFlag(name) === undefined) setFlagsFromString(`${name}=${value}`);
}
