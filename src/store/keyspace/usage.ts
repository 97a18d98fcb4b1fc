/**
 * Tracks when each key was last accessed and how often. LRU and LFU eviction choose keys by these numbers,
 * and OBJECT IDLETIME and FREQ show them. Each node counts only the commands that ran on it, so usage is not
 * part of the replicated state, and nothing replicated may depend on it.
 *
 * As in Redis, usage is one small integer per key, which V8 stores in the entry without an allocation. 23
 * bits hold the second of the last access. They wrap around after 97 days, one of which is reserved for
 * accesses that appear to be in the future. 8 bits hold a logarithmic counter (about 18 after 1000 accesses,
 * 255 after a million), which decays by one for every idle minute. Redis keeps either the time or the
 * counter. Here both fit, so the data is already available when the eviction policy changes.
 *
 * So a key that has been idle for more than 96 days appears to have just been used, also in `OBJECT
 * IDLETIME`, and LRU and LFU evict it later than they should.
 */

/**
 * The sign bit marks a key and its string as pure ASCII, so that readers need not scan them again. Every
 * change of the value clears the bit.
 */
export const PLAIN: number = 1 << 31;
const USAGE_BITS: number = ~PLAIN;

/**
 * Redis's `lfu-log-factor`: the higher it is, the more accesses each further increment of the counter takes.
 */
const LOG_FACTOR = 10;
/** Counter of a new key, high enough that new keys are not evicted first. */
const COUNTER_NEW = 5;
const COUNTER_MAX = 255;
const COUNTER_BITS = 8;
/** Seconds after which the stored access time wraps around: a whole number of minutes, below 2^23 seconds. */
const SECONDS_ROUND: number = 60 * 139_810;
const MINUTES_ROUND: number = SECONDS_ROUND / 60;
/**
 * The longest idle time that can be represented. A longer one is taken to mean that the last access is
 * slightly in the future, which happens when a log entry's timestamp is before the time of an earlier read.
 */
const IDLE_SECONDS_MAX: number = SECONDS_ROUND - 86_400;

export class UsageClock {
  /** Reads that found their key, and reads that did not. */
  hits = 0;
  misses = 0;
  /** Fields of hashes that this node has removed because they had expired. */
  expiredParts = 0;
  /** Set during a prediction, whose accesses count neither for the usage of keys nor for tracking. */
  isPaused = false;
  /** Set while a request of a client with CLIENT NO-TOUCH runs. */
  noTouch = false;
  #milliseconds = 0;
  /** Seconds since 1970, modulo the clock's period. */
  #seconds = 0;
  /** State of a xorshift generator. May differ between nodes. */
  #random = 0x2545_f491;

  /** The time of the current command, in ms since 1970. */
  get now(): number {
    return this.#milliseconds;
  }

  set now(milliseconds: number) {
    if (milliseconds === this.#milliseconds) return;
    this.#milliseconds = milliseconds;
    this.#seconds = Math.floor(milliseconds / 1000) % SECONDS_ROUND;
  }

  /** Usage of a new key. */
  first(): number {
    return (this.#seconds << COUNTER_BITS) | COUNTER_NEW;
  }

  /** Usage of a key last used `idleSeconds` ago. `frequency`: its counter, null for a new one. */
  of(idleSeconds: number, frequency: number | null): number {
    const passed = Math.min(idleSeconds, IDLE_SECONDS_MAX);
    const seconds = (this.#seconds - passed + SECONDS_ROUND) % SECONDS_ROUND;
    return (seconds << COUNTER_BITS) | (frequency ?? COUNTER_NEW);
  }

  /** Returns the usage of a key after an access now. `usage`: its previous usage. */
  next(usage: number): number {
    if (this.isPaused || this.noTouch) return usage & USAGE_BITS;
    let counter = usage & COUNTER_MAX;
    if (secondsOf(usage) !== this.#seconds) counter = this.frequency(usage);
    if (counter < COUNTER_MAX && this.#chance(Math.max(0, counter - COUNTER_NEW) * LOG_FACTOR + 1)) counter++;
    return (this.#seconds << COUNTER_BITS) | counter;
  }

  /** Seconds since the key's last use. */
  idleSeconds(usage: number): number {
    return since(this.#seconds, secondsOf(usage), SECONDS_ROUND, IDLE_SECONDS_MAX);
  }

  /** The time of the key's last use, in seconds since 1970. */
  lastUse(usage: number): number {
    return Math.floor(this.#milliseconds / 1000) - this.idleSeconds(usage);
  }

  /** The key's counter, less the minutes since its last use. */
  frequency(usage: number): number {
    const minute = Math.floor(secondsOf(usage) / 60);
    const idle = since(Math.floor(this.#seconds / 60), minute, MINUTES_ROUND, IDLE_SECONDS_MAX / 60);
    return Math.max(0, (usage & COUNTER_MAX) - idle);
  }

  /** True with a probability of 1 / `among`. */
  #chance(among: number): boolean {
    let mixed = this.#random;
    mixed ^= mixed << 13;
    mixed ^= mixed >>> 17;
    mixed ^= mixed << 5;
    this.#random = mixed;
    return (mixed & 0x3fff_ffff) * among < 0x4000_0000;
  }
}

function secondsOf(usage: number): number {
  return (usage & USAGE_BITS) >> COUNTER_BITS;
}

/** Returns the time from `then` to `now` on a clock that wraps around after `round`. */
function since(now: number, then: number, round: number, max: number): number {
  const difference = now < then ? now - then + round : now - then;
  return difference <= max ? difference : 0;
}
