/**
 * Loads the data of a component, and keeps it up to date. This is the one place that decides whether data may
 * still be shown, and whether it is current. `Pending`, `Gaps` and `Empty` in `widgets.tsx` tell the user.
 */
import { createContext, type Context } from 'preact';
import { useContext, useEffect, useState } from 'preact/hooks';
import { readOnly } from './api.ts';
import { hasCode } from './errors.ts';

const REFRESH_MS = 2000;
const MISSED_POLLS = 2;
/** Added to the missed polls, because a node that works may wait for another shard as long as they take. */
const GRACE_MS = 1000;

/** Whether pages refresh automatically. Users can turn this off to read at their own pace. */
export const Live: Context<boolean> = createContext(true);

/** Live data could not be refreshed. */
export class OutOfDate extends Error {
  readonly loadedAt: number;

  constructor(cause: Error, loadedAt: number) {
    super(cause.message, { cause });
    this.loadedAt = loadedAt;
  }
}

export interface Loaded<Data> {
  /** The last data that was loaded. It outlasts an error, unless the node refuses to show it any longer. */
  readonly data?: Data;
  readonly error?: Error;
  /** Whether the data was loaded for the present inputs. */
  readonly isCurrent: boolean;
  readonly reload: () => void;
}

interface State<Data> extends Pick<Loaded<Data>, 'data' | 'error'> {
  readonly loadedAt?: number;
  readonly inputs?: readonly unknown[];
}

/** The live data that is on the screen. */
const liveStates = new Set<State<unknown>>();

/** Returns when the oldest live data on the screen was loaded; `Infinity` if there is none. */
export function oldestLoadTime(): number {
  return Math.min(...Array.from(liveStates, ({ loadedAt = Infinity }) => loadedAt));
}

/** Whether the user lacks a login or a permission, or the node has left its cluster. */
export function isRefusal(error: unknown): boolean {
  return hasCode(error, 'NOAUTH', 'NOPERM', 'removed');
}

/**
 * Loads when `inputs` change, and aborts the signal of the previous load. `load` must change nothing. `live`:
 * also polls while the tab is visible, one request at a time, and reports an error after two missed polls.
 * `pauseMs` lengthens the time between the polls of a load that may be slow.
 */
export function useLoad<Data>(
  load: (signal: AbortSignal) => Promise<Data>,
  inputs: readonly unknown[],
  mode?: 'live',
  pauseMs?: (data: Data) => number,
): Loaded<Data> {
  const [state, setState] = useState<State<Data>>({});
  const [round, setRound] = useState(0);
  const repeats = useContext(Live) && mode === 'live';
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    const update = (change: (before: State<Data>) => State<Data>): void => {
      if (!signal.aborted) setState(change);
    };
    const fail = (error: Error, before: State<Data>): State<Data> =>
      before.loadedAt === undefined || isRefusal(error)
        ? { error }
        : { ...before, error: mode === 'live' ? new OutOfDate(error, before.loadedAt) : error };
    const late = (): void =>
      update((before) =>
        before.error ? before : fail(new Error(`No response from ${location.host} yet.`), before),
      );
    const again = (everyMs: number, inMs = everyMs): void => {
      if (!signal.aborted && repeats)
        setTimeout(
          () => (document.hidden || signal.aborted ? again(everyMs, REFRESH_MS) : void run(everyMs)),
          inMs,
        );
    };
    const intervalAfter = (data: Data): number => Math.max(REFRESH_MS, pauseMs?.(data) ?? 0);
    /** `everyMs` is `null` if it is not known how long the load may take. */
    const run = async (everyMs: number | null): Promise<void> => {
      const timer = everyMs === null ? undefined : setTimeout(late, MISSED_POLLS * everyMs + GRACE_MS);
      try {
        const data = await readOnly(load(signal));
        update(() => ({ data, loadedAt: Date.now(), inputs }));
        again(intervalAfter(data));
      } catch (error) {
        update((before) => fail(error as Error, before));
        // After a denial, retries would only fill the ACL log.
        if (!isRefusal(error)) again(REFRESH_MS);
      } finally {
        clearTimeout(timer);
      }
    };
    const onShown = (): void =>
      update((before) => {
        const { data, error, loadedAt = Infinity } = before;
        const isOld = data !== undefined && Date.now() - loadedAt > (MISSED_POLLS + 1) * intervalAfter(data);
        return isOld && !error ? fail(new Error('A hidden tab is not refreshed.'), before) : before;
      });
    if (repeats) document.addEventListener('visibilitychange', onShown, { signal });
    if (mode !== 'live') void run(null);
    else if (state.data !== undefined) void run(intervalAfter(state.data));
    else void run(pauseMs === undefined ? REFRESH_MS : null);
    return () => controller.abort();
  }, [...inputs, round, repeats]);
  useEffect(() => {
    if (mode === 'live') liveStates.add(state);
    return () => void liveStates.delete(state);
  }, [state]);
  const isCurrent = state.inputs?.every((input, at) => input === inputs[at]) ?? false;
  return { ...state, isCurrent, reload: () => setRound((before) => before + 1) };
}
