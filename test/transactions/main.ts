/**
 * Runs transactions across three shards of real processes, with kills and migrations (`run.ts`).
 *
 *   npm run soak -- transactions [--minutes 20] [--backups 0] [--size 3] [--clients 8] [--seed N]
 */
import { soak } from '../support/soak.ts';
import { runTransactions } from './run.ts';

const defaults = { minutes: 20, backups: 0, size: 3, clients: 8, seed: Date.now() % 1_000_000 };
await soak(defaults, async (flags) => void (await runTransactions({ ...flags, say: console.log })));
