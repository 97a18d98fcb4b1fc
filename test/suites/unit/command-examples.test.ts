/**
 * Runs examples from the command references of Redis (redis.io/commands) and Valkey (valkey.io/commands). The
 * fixture has the commands and replies of a page in each line, and none of its prose.
 */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { FORMAT_MAX } from '../../../src/store/entry-format.ts';
import { StateMachine } from '../../../src/store/state-machine.ts';
import { call, Recorder } from '../../../src/store/testing/harness.ts';

interface Page {
  readonly page: string;
  readonly steps: readonly { readonly args: string[]; readonly reply: unknown }[];
}

/** Records doubles as bulk strings, as RESP2 does. */
class TextRecorder extends Recorder {
  override double(value: number): void {
    this.bulk(String(value));
  }
}

const NOW = Date.UTC(2026, 0);
const pages = readFileSync(new URL('../../fixtures/command-examples.jsonl', import.meta.url), 'latin1')
  .trim()
  .split('\n')
  .map((line) => JSON.parse(line) as Page);

test.each(pages)('the examples in $page return the documented replies', ({ steps }) => {
  const store = new StateMachine();
  for (const { args, reply } of steps) {
    const recorder = new TextRecorder();
    store.beginEntry(store.appliedIndex + 1, NOW, FORMAT_MAX);
    store.executeTransaction([call(...args)], [], recorder);
    store.endEntry();
    const [got] = recorder.replies.flat();
    expect(got instanceof Error ? { error: got.message } : got, args.join(' ')).toEqual(reply);
  }
});
