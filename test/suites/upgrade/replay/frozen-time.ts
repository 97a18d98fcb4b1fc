/**
 * Stops the time of the log in a node that preloads this file, so that TTLs and stream IDs are repeatable.
 * Replacing `Date.now` is not enough: that time also advances with the monotonic clock, which timeouts need.
 */
import { registerHooks } from 'node:module';

/** In the future, because a follower takes the later of this and its clock. */
const NOW_MS = 3_000_000_000_000;

registerHooks({
  load(url, context, next) {
    const loaded = next(url, context);
    const source = Buffer.from((loaded.source ?? '') as Uint8Array);
    if (!source.includes('class LogTime ') && !source.includes(' LogTime = class')) return loaded;
    return { ...loaded, source: `${source.toString()}\nLogTime.prototype.now = () => ${NOW_MS};` };
  },
});
