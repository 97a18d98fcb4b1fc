import { expect, test } from 'vitest';
import { BatchEncoder } from '../../src/store/encoding/batch.ts';
import { FORMAT_MAX } from '../../src/store/entry-format.ts';
import { StateMachine } from '../../src/store/state-machine.ts';
import { restored, snapshotOf } from '../../src/store/testing/harness.ts';
import { commandOf, Source } from '../differential/group.ts';
import { replicatedGroups } from '../replicas/commands.ts';
import { meter } from '../../src/store/base/meter.ts';

const START = 1_700_000_000_000;
const COMMANDS = 400;
const RESTART_EVERY = 23;

test.each(await replicatedGroups())(
  'random $name commands cost the same on nodes with different histories',
  (group) => {
    const source = new Source(1);
    const encoder = new BatchEncoder();
    const [packed, onHeap] = [new StateMachine(), new StateMachine({ kind: 'heap', timed: false })];
    let restarted = new StateMachine();
    for (let index = 1; index <= COMMANDS; index++) {
      const args = commandOf(group, source).map((arg) => (/^#?\d{7,10}$/.test(arg) ? '1' : arg));
      encoder.format = FORMAT_MAX;
      // A script makes every node run the reads, too.
      encoder.addCommand(['EVAL', 'return redis.pcall(unpack(ARGV))', '0', ...args]);
      const payload = encoder.finish(START + index);
      const steps = [packed, onHeap, restarted].map((store) => {
        store.applyBatch(index, payload);
        return meter.steps;
      });
      expect(new Set(steps).size, `${args.join(' ')}: ${steps.join()}`).toBe(1);
      if (index % RESTART_EVERY === 0) restarted = restored(snapshotOf(restarted));
    }
  },
);
