import { expect, test } from 'vitest';
import { Users } from '../access/users.ts';
import { catalogue, commandTable } from '../commands/table.ts';
import { FakeEngine } from '../testing/engine.ts';
import { failoverDenial } from './access.ts';
import type { SentinelClient } from './context.ts';

test.for([
  ['during an election', false, (engine: FakeEngine) => engine.rejectPending()],
  ['before a new cluster has its users', true, (engine: FakeEngine) => engine.settle()],
] as const)('a failover that is requested %s waits and is then permitted', async ([, isNew, endRound]) => {
  const engine = Object.assign(new FakeEngine(), { holding: true, lacksInitialCalls: isNew });
  const sentinel = { users: new Users(null, catalogue), clientPort: { engine, commands: commandTable } };
  const denial = failoverDenial({ sentinel, identify: () => null } as unknown as SentinelClient);
  endRound(engine);
  Object.assign(engine, { holding: false, lacksInitialCalls: false });
  expect(await denial).toBeNull();
});
