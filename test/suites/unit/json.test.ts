import { expect, test } from 'vitest';
import { FORMAT_MAX } from '../../../src/store/entry-format.ts';
import { Work } from '../../../src/store/json/limits.ts';
import { parseJson } from '../../../src/store/json/parse.ts';
import { printJson } from '../../../src/store/json/print.ts';
import { memoryOf } from '../../../src/store/json/value.ts';
import { JsonDocument } from '../../../src/store/types/json.ts';
import { StateMachine } from '../../../src/store/state-machine.ts';
import { call, Recorder, type Reply, restored, snapshotOf } from '../../../src/store/testing/harness.ts';
import { commandOf, Source } from '../../differential/group.ts';
import { documents } from '../../soak/replicas/json.ts';

const CONTENT = call('JSON.MGET', 'document0', 'document1', '.');

/** Returns the documents before the command, its reply, and the documents after it. */
function run(store: StateMachine, args: readonly string[]): Reply[] {
  const recorder = new Recorder();
  store.beginEntry(store.appliedIndex + 1, 1000, FORMAT_MAX);
  store.executeTransaction([CONTENT, call(...args), CONTENT], [], recorder);
  store.endEntry();
  return recorder.replies[0] as Reply[];
}

test('random JSON commands behave the same after a snapshot, and change nothing if they fail', () => {
  const source = new Source(1);
  const store = new StateMachine();
  for (let round = 0; round < 8; round++) {
    const copy = restored(snapshotOf(store));
    for (let left = 100; left > 0; left--) {
      const args = commandOf(documents, source);
      const [before, reply, after] = run(store, args);
      expect(run(copy, args), args.join(' ')).toEqual([before, reply, after]);
      if (reply instanceof Error) expect(after, args.join(' ')).toEqual(before);
      const document = store.peek(args[1] ?? '');
      if (document instanceof JsonDocument)
        expect(memoryOf(document.root)).toBe(
          memoryOf(parseJson(printJson(document.root, new Work()), new Work())),
        );
    }
    expect([copy.bytes, copy.digest()]).toEqual([store.bytes, store.digest()]);
  }
});
