/**
 * The first import of each entry point that loads the store: throws before another module fails on a Node
 * that is too old.
 */
import { tooOld } from '../common/runtime.ts';

const problem = tooOld(process.versions.node);
if (problem !== null) throw new Error(problem);
