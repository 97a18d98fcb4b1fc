/**
 * Processes the jobs that producers push to the list `{mail}:queue`. One worker takes them in order, and the
 * others stand by. A job is removed only after it is done, and only by the holder of the lock. No job is
 * lost, but one may run twice if its worker dies, so make jobs idempotent. The program exits on an error: run
 * it under a supervisor. For parallel workers, use several queues, a stream's consumer group, or BullMQ.
 *
 * Run it as `KV=<URLs of the nodes> node work-queue.ts`. Without `KV`, it opens `./data`.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'kvorum/client';

await using kv = await connect(process.env['KV'] ?? './data');
for (;;)
  await kv.lock('mail', async ({ signal, guard }) => {
    while (!signal.aborted) {
      const job = await kv.list('{mail}:queue').at(0);
      if (job === undefined) await sleep(100);
      else {
        console.log(`sending ${job}`);
        await kv.transaction((tx) => tx.list('{mail}:queue').shift(), { guard });
      }
    }
  });
