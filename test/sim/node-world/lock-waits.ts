/** Assembles what a node needs for clients that wait for a lock. */
import type { Clock } from '../../../src/server/clock.ts';
import type { Driver } from '../../../src/server/engine/driver.ts';
import { NOT_LEADER } from '../../../src/server/engine/outcome.ts';
import type { Request } from '../../../src/server/engine/request.ts';
import { LockWaits } from '../../../src/server/locks/lock-waits.ts';
import { Router } from '../../../src/server/routing/router.ts';

export { queuedLock } from '../../../src/store/commands/lock-arguments.ts';
import { routeOf } from '../../../src/server/testing/requests.ts';

/** Forwarding is not simulated: a follower's request fails as if it could not reach the leader. */
export function lockWaitsOf(engine: Driver, clock: Clock): LockWaits {
  const submit = (request: Request): void =>
    clock.soon(() => {
      request.client.complete(request, NOT_LEADER);
    });
  const router = new Router(engine, routeOf(submit));
  return new LockWaits({ engine, router, clock, announceCommit: () => engine.announceCommit() });
}
