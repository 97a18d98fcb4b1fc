/** Preloaded into a node. Hides its pauses from its monotonic clock, as a suspended virtual machine does. */
const PAUSE_MS = 1500;
const real = performance.now.bind(performance);
let [last, hidden] = [real(), 0];

performance.now = () => {
  const now = real();
  if (now - last > PAUSE_MS) hidden += now - last;
  last = now;
  return now - hidden;
};

// After SIGSTOP, an idle node reads its sockets first. After this signal, it runs its timers first.
process.on('SIGURG', () => setImmediate(() => process.kill(process.pid, 'SIGSTOP')));
