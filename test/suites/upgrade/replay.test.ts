/** Every group of commands on one of the five routes. */
import { testReplay } from './replay/replay.ts';

testReplay(5);
