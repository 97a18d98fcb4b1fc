/** The first import of the library: throws before another module fails on a Node that is too old. */
import { tooOld } from './runtime.ts';

const refusal = tooOld(process.versions.node);
if (refusal !== null) throw new Error(refusal);
