import { expect, test } from 'vitest';
import { Activity } from '../activity/activity.ts';
import { commandTable } from '../commands/table.ts';
import { ERRORS, errorText } from '../errors.ts';
import { History, SAMPLE_MS, SAMPLES_MAX } from './history.ts';
import { TEXT_CHARS_MAX, Timeline } from './timeline.ts';
import { EVENTS_PER_KIND_MAX } from './views.ts';

function node() {
  let now = 0;
  const clock = { monotonic: () => now, wall: () => now };
  const [activity, timeline] = [new Activity(clock), new Timeline()];
  const history = new History(activity, timeline, clock);
  const sample = () => {
    now += SAMPLE_MS;
    history.sample();
    return history.samples.at(-1);
  };
  return { activity, timeline, history, sample };
}

test('a sample covers only the time since the last one, also after CONFIG RESETSTAT', () => {
  const { activity, sample } = node();
  for (const name of ['set', 'set', 'get', 'info']) activity.counts(commandTable.get(name)!);
  activity.durations.commit.add(400);
  expect(sample()).toMatchObject({ writes: 1, reads: 0.5, commitMs: 498, fsyncMs: null });
  activity.reset();
  activity.durations.commit.add(0.9);
  expect(sample()).toMatchObject({ writes: 0, reads: 0, commitMs: 0.995 });
});

test('continuous rejections keep the history bounded, and are summarized in few events', () => {
  const { activity, timeline, history, sample } = node();
  for (let round = 0; round < 2 * SAMPLES_MAX; round += 1) {
    activity.errored(errorText(ERRORS.clusterDown));
    sample();
  }
  expect(history.samples).toHaveLength(SAMPLES_MAX);
  expect(timeline.events).toHaveLength(20);
  expect(timeline.events.at(-1)?.message).toBe('15 requests rejected: there was no leader');
});

test('a flood of long log lines does not evict an election from the timeline', () => {
  const { timeline } = node();
  timeline.logged({ level: 30, time: 0, msg: 'n1 leads', leader: 'n1' });
  for (let time = 0; time < 500; time += 1) timeline.logged({ level: 40, time, msg: 'x'.repeat(5000) });
  const [first, ...others] = timeline.events;
  expect(first).toMatchObject({ kind: 'election', message: 'n1 leads' });
  expect(others.map(({ message }) => message.length)).toEqual(
    Array(EVENTS_PER_KIND_MAX).fill(TEXT_CHARS_MAX),
  );
});

test('the timeline classifies a log line by its topic, not by its text', () => {
  const { timeline } = node();
  timeline.logged({ level: 30, time: 0, msg: 'leadership of a snapshot' });
  for (const topic of ['leadership', 'snapshot', 'backup']) timeline.logged({ level: 30, time: 0, topic });
  expect(timeline.events.map(({ kind }) => kind)).toEqual(['other', 'election', 'snapshot', 'snapshot']);
});
