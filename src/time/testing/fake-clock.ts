/** Lets a test of kvorum itself control `realClock`. */
import { onTestFinished, vi } from 'vitest';
import { realClock } from '../real-clock.ts';

/** Installs Vitest's fake timers, and makes `realClock` follow them until the test ends. */
export function fakeRealClock(): void {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] });
  const spies = [
    vi.spyOn(realClock, 'now').mockImplementation(() => performance.now()),
    vi.spyOn(realClock, 'after').mockImplementation((ms, run) => {
      const timer = setTimeout(run, Math.max(1, Math.ceil(ms)));
      return () => clearTimeout(timer);
    }),
  ];
  onTestFinished(() => {
    for (const spy of spies) spy.mockRestore();
    vi.useRealTimers();
  });
}
