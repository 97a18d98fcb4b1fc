/** Every group of commands with one shard and with two. */
import { testReplay } from './replay/replay.ts';

testReplay(2);
