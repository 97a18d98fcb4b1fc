/** Command-line output for a single run: its trace or a diagram, either as recorded or after shrinking. */
import { readFileSync } from 'node:fs';
import { describe } from './actions.ts';
import { type DiagramStyle, drawDiagram } from './diagram.ts';
import { INVARIANTS } from './failure.ts';
import { playScript } from './script.ts';
import { runSeed, type Settings, worldOf } from './seeds.ts';
import { shrink } from './shrink.ts';
import { type Recording, replay, run, type RunResult } from './simulation.ts';
import { formatRecord, type TraceRecord } from './trace.ts';

export interface View extends Settings {
  /** Shows the whole trace, not only its end. */
  readonly trace: boolean;
  readonly shrink: boolean;
  /** Shows a diagram instead of the trace. */
  readonly diagram: DiagramStyle | null;
  readonly lines: number;
}

/** Prints a run that violated no invariant. */
export async function printRun(seed: number, view: View): Promise<void> {
  const records: TraceRecord[] = [];
  await runSeed(seed, view, (record) => void records.push(record));
  show(records, view);
}

export async function printFinding(seed: number, view: View): Promise<void> {
  const { steps, mutation, world, readLease } = view;
  const shrinks = view.shrink && worldOf(seed, world) === 'core';
  if (view.shrink && !shrinks)
    console.log(`seed ${seed} runs in the node world, whose runs cannot be shrunk`);
  if (!shrinks) {
    await printRun(seed, view);
    return;
  }
  const found = run({ seed, steps, mutation, readLease, watch: null });
  if (found.failure === null) {
    console.log(`seed ${seed} violates no invariant: there is nothing to shrink`);
    return;
  }
  const { recording, result, runs } = shrink(found.recording, found.failure.invariant);
  const records: TraceRecord[] = [];
  replay(recording, (record) => void records.push(record));
  console.log(
    `seed ${seed}: ${found.steps} steps and ${found.recording.actions.length} actions, shrunk in ${runs} runs to ` +
      `${result.steps} steps and these actions:`,
  );
  printRecording(recording, result);
  console.log();
  show(records, view);
  console.log(`\n${result.failure?.message ?? ''}\n`);
}

/** Plays a golden script and prints it with its current output. */
export function printScript(file: string, view: View): void {
  const { text, records } = playScript(readFileSync(file, 'utf8'));
  console.log(text);
  if (view.diagram !== null) show(records, view);
}

function printRecording(
  { options, actions, faultsStopAt }: Recording,
  { failure, virtualMs }: RunResult,
): void {
  const { voters, learners, limits, snapshotEntries, snapshotTail, seed } = options;
  const facts = [`${voters} voters`];
  if (learners > 0) facts.push(`${learners} learners`);
  if (snapshotEntries > 0) facts.push(`a snapshot every ${snapshotEntries} entries, ${snapshotTail} kept`);
  facts.push(...Object.entries(limits).map(([name, value]) => `${name} ${value}`), `delays of seed ${seed}`);
  const line = (at: number, text: string): void => console.log(`${at.toFixed(1).padStart(12)} ms  ${text}`);
  line(0, facts.join(', '));
  for (const { at, action } of actions) line(at, describe(action));
  if (virtualMs >= faultsStopAt) line(faultsStopAt, 'the faults stop, all nodes are up');
  if (failure !== null) line(virtualMs, `broken: ${INVARIANTS[failure.invariant]}`);
}

function show(records: readonly TraceRecord[], { trace, diagram, lines }: View): void {
  if (diagram !== null) {
    console.log(drawDiagram(records, diagram, lines));
    return;
  }
  for (const record of trace ? records : records.slice(-lines)) console.log(formatRecord(record));
}
