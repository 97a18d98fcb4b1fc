/**
 * The state of a gateway's client, as the requests that restore it. The gateway stores them, and sends them
 * at the start of the next attempt. They run like any others, so they grant no identity or permission.
 */
import { commandText } from '../../formats/encode-command.ts';
import { DATABASES_MAX } from '../../store/entry-format.ts';
import type { Login } from '../access/login-queue.ts';
import type { Connection } from '../clients/connection.ts';
import type { Space } from '../pubsub/subscriptions.ts';
import type { Tracker } from '../pubsub/tracking.ts';
import type { StateChanges } from './protocol.ts';

/** Restores what no command can. It is no command either, and exists only within the state. */
const RESTORE = 'kvorum.restore';
const SUBSCRIBE: Readonly<Record<Space, string>> = {
  channels: 'subscribe',
  patterns: 'psubscribe',
  shards: 'ssubscribe',
};

export class ClientState {
  login: Login | null = null;
  /** The blocked read at this position of the input continues with these arguments. */
  restoredWait: { readonly position: number; readonly args: readonly string[] } | null = null;
  readonly #connection: Connection;
  /** What the gateway does not have yet. */
  readonly #changes = new Map<string, string | null>();
  #settings = '';
  #watches = 0;
  #restoredMute: 'none' | 'all' | 'next' = 'none';

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  get hasChanges(): boolean {
    return this.#changes.size > 0;
  }

  takeChanges(): StateChanges {
    const changes = [...this.#changes];
    this.#changes.clear();
    return changes;
  }

  /** Call after a request that may have changed the state, before the next one starts. */
  update(): void {
    const settings = this.#settingRequests().map(commandText).join('');
    if (settings !== this.#settings) this.#changes.set('', (this.#settings = settings));
    const { transaction } = this.#connection;
    // Watches end all at once.
    while (this.#watches > transaction.watchedKeys) this.#changes.set(`watch ${--this.#watches}`, null);
    for (const { key, version, database = 0 } of transaction.watches.drop(this.#watches)) {
      const request = [RESTORE, 'watch', String(database), key, String(version)];
      this.#changes.set(`watch ${this.#watches++}`, commandText(request));
    }
  }

  setSubscription(space: Space, name: string, isSubscribed: boolean): void {
    this.#changes.set(`${space} ${name}`, isSubscribed ? commandText([SUBSCRIBE[space], name]) : null);
  }

  setWait(position: number, args: readonly string[]): void {
    this.#changes.set('wait', commandText([RESTORE, 'wait', String(position), ...args]));
  }

  #settingRequests(): string[][] {
    const { login } = this;
    const { protocol, name, libraryName, libraryVersion, database, noEvict, noTouch } = this.#connection;
    const { readsHere, tracker, pipeline, port } = this.#connection;
    const requests = [
      login !== null && ['auth', login.name, login.password],
      name === '' ? protocol === 3 && ['hello', '3'] : ['hello', String(protocol), 'setname', name],
      libraryName !== '' && ['client', 'setinfo', 'lib-name', libraryName],
      libraryVersion !== '' && ['client', 'setinfo', 'lib-ver', libraryVersion],
      database !== 0 && ['select', String(database)],
      noEvict && ['client', 'no-evict', 'on'],
      noTouch && ['client', 'no-touch', 'on'],
      readsHere !== port.settings.followerReads && [readsHere ? 'readonly' : 'readwrite'],
      tracker !== null && trackingRequest(tracker),
      pipeline.muted !== 'none' && [RESTORE, 'mute', pipeline.muted],
    ];
    return requests.filter((request) => request !== false);
  }

  /** Returns null for an ordinary command, and otherwise whether the request was valid and permitted. */
  restore([name, kind, ...values]: readonly string[]): boolean | null {
    if (name !== RESTORE) return null;
    const [first = '', ...rest] = values;
    if (kind === 'watch') return this.#restoreWatch(Number(first), rest[0] ?? '', Number(rest[1]));
    if (kind === 'mute') this.#restoredMute = first === 'all' ? 'all' : 'next';
    else if (kind === 'wait' && rest.length > 0) this.restoredWait = { position: Number(first), args: rest };
    else return false;
    return true;
  }

  #restoreWatch(database: number, key: string, version: number): boolean {
    const { identity, transaction, port } = this.#connection;
    const command = port.commands.get('watch');
    if (command === undefined || identity.needsAuthentication) return false;
    if (!isCount(version) || !isCount(database) || database >= DATABASES_MAX) return false;
    if (identity.user.permissions.check(command, ['watch', key], database) !== null) return false;
    if (!transaction.canWatch([key]) || this.#connection.stateRejection(key.length, 'watches') !== null)
      return false;
    transaction.watch([{ key, version }], database);
    this.#watches = transaction.watchedKeys;
    return true;
  }

  /** Call after the last request of the state. */
  endRestore(): void {
    const { pipeline, tracker } = this.#connection;
    pipeline.mute(this.#restoredMute);
    // The last request may have been CLIENT CACHING. Tracking a key too many does no harm.
    if (tracker !== null) tracker.caching = tracker.options.choice === 'in';
  }
}

export function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

function trackingRequest({ options: { broadcast, choice, noLoop }, prefixes }: Tracker): string[] {
  return [
    'client',
    'tracking',
    'on',
    ...(broadcast ? ['bcast', ...[...prefixes].flatMap((prefix) => ['prefix', prefix])] : []),
    ...(choice === null ? [] : [`opt${choice}`]),
    ...(noLoop ? ['noloop'] : []),
  ];
}
