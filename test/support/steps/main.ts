/**
 * Prints the CPU time of a step for every command that may be slow, and the longest time without a call of
 * `Meter.onProgress`. A step should take one to two nanoseconds.
 *
 *   node test/support/steps/main.ts [size] [pattern]
 */
import { meter } from '../../../src/store/base/meter.ts';
import { FORMAT_MAX } from '../../../src/store/entry-format.ts';
import { callOfSample, filled, SAMPLES, stepsOf } from './samples.ts';

const MEASURED_MS_MIN = 60;

function cpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}

const [, , sizeText = '100000', pattern = ''] = process.argv;
const size = Number(sizeText);
const harness = filled(FORMAT_MAX, size);
let [last, silence] = [0, 0];
meter.onProgress = () => {
  const now = cpuMs();
  [last, silence] = [now, Math.max(silence, now - last)];
};
for (const sample of SAMPLES.filter((each) => new RegExp(pattern).test(each))) {
  const call = callOfSample(sample, harness, size);
  const steps = stepsOf(harness.store, call);
  const start = cpuMs();
  [last, silence] = [start, 0];
  let runs = 0;
  for (; cpuMs() - start < MEASURED_MS_MIN; runs++) stepsOf(harness.store, call);
  meter.onProgress();
  const ms = (last - start) / runs;
  console.log(
    `${((1e6 * ms) / steps).toFixed(2)} ns/step, ${ms.toFixed(1)} ms, silent for ${silence.toFixed(0)} ms: ${sample}`,
  );
}
