/** Who holds the locks of a connection, to detect calls that would wait for their own caller. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { shown } from '../../common/shown.ts';
import type { Grant, LockOptions } from '../coordination/types.ts';
import { onAbort } from '../signals.ts';
import { realClock } from '../../time/real-clock.ts';

/** A grant without a function may belong to another task, so only a wait of this length is suspicious. */
const SUSPICIOUS_WAIT_MS = 5000;

/** A function that runs under a lock. */
interface Scope {
  readonly owner: Holders;
  readonly name: string;
  readonly grant: Grant;
  isRunning: boolean;
}

const scopes = new AsyncLocalStorage<readonly Scope[]>();

function enclosingScopes(): Scope[] {
  return scopes.getStore()?.filter(({ isRunning }) => isRunning) ?? [];
}

export class Holders {
  /** The grants without a function, by name. */
  readonly #grants = new Map<string, Set<Grant>>();
  #hasWarned = false;

  /** Whether the caller is inside a function that runs under a lock of this connection. */
  get includeCaller(): boolean {
    return enclosingScopes().some(({ owner }) => owner === this);
  }

  /** Runs the function, and then releases the lock. */
  async run<T>(name: string, grant: Grant, work: (grant: Grant) => T | Promise<T>): Promise<T> {
    const scope: Scope = { owner: this, name, grant, isRunning: true };
    try {
      return await scopes.run([...enclosingScopes(), scope], work, grant);
    } finally {
      scope.isRunning = false;
      await grant.release();
    }
  }

  /** Records a grant without a function, until its signal aborts. */
  add(name: string, grant: Grant): Grant {
    const grants = this.#grants.get(name) ?? new Set();
    this.#grants.set(name, grants.add(grant));
    onAbort(grant.signal, () => {
      if (grants.delete(grant) && grants.size === 0) this.#grants.delete(name);
    });
    return grant;
  }

  /** Warns if a call of `lock` may never end. Call the result, if any, when it has ended. */
  checkNesting(name: string, options: LockOptions | null): (() => void) | undefined {
    const { wait = Infinity, limit = 1 } = options ?? {};
    if (this.#hasWarned || wait !== Infinity) return undefined;
    const warnIfFull = (holders: readonly Grant[]): void => {
      const held = holders.filter(({ signal }) => !signal.aborted).length;
      if (this.#hasWarned || held === 0 || held < limit) return;
      this.#hasWarned = true;
      process.emitWarning(
        `kvorum: a call waits for the lock ${shown(name)}, which this connection holds. Locks are not reentrant: if the holder awaits that call, it never ends; pass the grant on, or set the option wait`,
        { code: 'KVORUM_NESTED_LOCK' },
      );
    };
    const enclosing = enclosingScopes()
      .filter((scope) => scope.owner === this && scope.name === name)
      .map(({ grant }) => grant);
    warnIfFull(enclosing);
    const grants = this.#grants.get(name);
    if (grants === undefined || enclosing.length + grants.size < limit) return undefined;
    const holders = [...enclosing, ...grants];
    return realClock.after(SUSPICIOUS_WAIT_MS, () => warnIfFull(holders));
  }
}
