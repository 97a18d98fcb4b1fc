/**
 * The supervisor: one process for each server or cluster of `kvorum/testing`. It owns the nodes, their
 * directory and the forwarders, so that they depend neither on the timers and the event loop of the test, nor
 * on how its process ends.
 */
import { answerCalls } from '../../../common/ipc.ts';
import type { Supervisor } from '../../../test-server/protocol.ts';
import { TestCluster } from './test-cluster.ts';

const cluster = new TestCluster();
const close = (): void => void cluster.close();

for (const event of ['disconnect', 'SIGTERM', 'SIGINT', 'SIGHUP']) process.on(event, close);
process.once('uncaughtException', (error) => {
  process.exitCode = 1;
  process.stderr.on('error', () => {}).write(`${error.stack}\n`);
  close();
});
// The test may have ended while this process was starting.
if (process.connected) answerCalls<Supervisor>(cluster);
