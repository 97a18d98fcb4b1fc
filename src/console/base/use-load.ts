/** Loads the data of a component, and keeps it up to date. */
import { createContext, type Context } from 'preact';
import { useContext, useEffect, useState } from 'preact/hooks';
import { ApiError } from './api.ts';

const REFRESH_MS = 2000;

/** Whether pages refresh automatically. Users can turn this off to read at their own pace. */
export const Live: Context<boolean> = createContext(true);

export interface Loaded<Data> {
  /** The last data that was loaded, even if a later attempt has failed. */
  readonly data?: Data;
  readonly error?: Error;
  readonly reload: () => void;
}

/**
 * Loads when `inputs` change, and aborts the signal of the previous load. `live`: also polls while the tab is
 * visible, one request at a time. `pauseMs` can lengthen the pause after a load.
 */
export function useLoad<Data>(
  load: (signal: AbortSignal) => Promise<Data>,
  inputs: readonly unknown[],
  mode?: 'live',
  pauseMs?: (data: Data) => number,
): Loaded<Data> {
  const [state, setState] = useState<Omit<Loaded<Data>, 'reload'>>({});
  const [round, setRound] = useState(0);
  const repeats = useContext(Live) && mode === 'live';
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    const again = (ms: number): void => {
      if (!signal.aborted && repeats)
        setTimeout(() => (document.hidden || signal.aborted ? again(REFRESH_MS) : void run()), ms);
    };
    const run = async (): Promise<void> => {
      try {
        const data = await load(signal);
        if (!signal.aborted) setState({ data });
        again(Math.max(REFRESH_MS, pauseMs?.(data) ?? 0));
      } catch (error) {
        if (!signal.aborted) setState((before) => ({ ...before, error: error as Error }));
        // Stop polling when permission is denied: retries would only fill the ACL log.
        if (!(error instanceof ApiError && error.code === 'NOPERM')) again(REFRESH_MS);
      }
    };
    void run();
    return () => controller.abort();
  }, [...inputs, round, repeats]);
  return { ...state, reload: () => setRound((before) => before + 1) };
}
