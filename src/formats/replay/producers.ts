/**
 * Imports the idempotent producers of streams. Redis 8 logs an idempotent XADD with the ID that it generated,
 * which clients may not send. It also logs a retry, which added nothing, with the ID `*`.
 */
import { nameOfContent } from '../../store/commands/stream-producers.ts';
import type { Command } from '../commands.ts';
import type { ReaderOptions } from '../format.ts';
import { NO_EVICTION_WARNING } from '../rdb/parts.ts';
import { type CommandCheck, described } from './checks.ts';
import { withoutReleases, XNACK } from './released-entries.ts';
import { adaptedRestore } from './restores.ts';
import { streamOptions } from './usual-forms.ts';

/** Redis names a message of IDMPAUTO by a hash of this size. kvorum uses another hash function. */
const CONTENT_HASH_BYTES = 16;
const CONTENT_HASH_WARNING =
  'an idempotent ID looks like one that Redis derived for IDMPAUTO; kvorum derives other IDs, so a retry of that message would be added again';

export class ProducerReplay {
  readonly #isSupported: boolean;
  readonly #isForeign: boolean;
  readonly #xnackObjection: string | null;
  /** Whether a server wrote the commands. Otherwise an XADD with the ID `*` is a new message. */
  #isLogged: boolean;

  constructor(isManifest: boolean, target: { readonly objection: CommandCheck; readonly foreign?: boolean }) {
    this.#isLogged = isManifest;
    this.#isSupported = target.objection(['XIDMPRECORD', '', '', '', '']) === null;
    this.#isForeign = target.foreign === true;
    this.#xnackObjection = target.objection(XNACK);
  }

  /** Returns the commands to run instead of this one. */
  commandsFor(args: Command, offset: number, reading: ReaderOptions): Iterable<Command> {
    const name = args[0]?.toUpperCase();
    if (name === 'SET') return [args];
    if (name === 'XADD') return this.#added(args, (what) => reading.leaveOut(what, offset));
    if (name === 'BLESS' && !this.#isForeign) {
      reading.warn?.(NO_EVICTION_WARNING, offset);
      return [];
    }
    if (name !== 'RESTORE') return this.#accepted([args], offset, reading);
    const adapted = adaptedRestore(args, this.#isForeign, (what) => reading.leaveOut(what, offset, args[1]));
    return this.#accepted(adapted, offset, reading);
  }

  *#accepted(
    commands: Iterable<Command>,
    offset: number,
    { leaveOut, warn }: ReaderOptions,
  ): Generator<Command> {
    for (const each of commands) {
      if (!this.#isForeign && recordsContentHash(each)) warn?.(CONTENT_HASH_WARNING, offset);
      const accepted = this.#xnackObjection === null ? each : withoutReleases(each);
      if (accepted === null) leaveOut(`${described(each)}, which ${this.#xnackObjection}`, offset, each[1]);
      else {
        if (accepted !== each) leaveOut(`the releases by XNACK in ${described(each)}`, offset, each[1]);
        yield accepted;
      }
    }
  }

  #added(args: Command, leaveOut: (what: string) => void): Command[] {
    const { options, end } = streamOptions(args);
    const option = options.find(([word]) => word === 'IDMP' || word === 'IDMPAUTO');
    const [key = '', id] = [args[1], args[end]];
    if (option === undefined || id === undefined) return [args];
    if (id === '*' && this.#isLogged) return [];
    this.#isLogged ||= id !== '*';
    const others = options.filter((each) => each !== option);
    if (!this.#isSupported) {
      leaveOut(`the idempotent producer of ${described(args)}`);
      return [['XADD', key, ...others.flat(), ...args.slice(end)]];
    }
    if (id === '*') return [args];
    const [, producer = '', name = nameOfContent(args, end + 1)] = option;
    const trimming = others.filter(([word]) => word !== 'NOMKSTREAM');
    const trims = trimming.some(([word]) => word === 'MAXLEN' || word === 'MINID');
    // Trimming comes last, because it may remove the entry, which XIDMPRECORD needs.
    return [
      ['XADD', key, ...args.slice(end)],
      ['XIDMPRECORD', key, producer, name, id],
      ...(trims ? [['XTRIM', key, ...trimming.flat()]] : []),
    ];
  }
}

/**
 * Whether an error only means that the target still remembers an idempotent ID which the source had forgotten
 * and has recorded again. The file does not contain the source's settings for that.
 */
export function isAlreadyRecorded(error: string): boolean {
  return error.includes('IID already exists for this producer');
}

function recordsContentHash([command, , , name = '']: Command): boolean {
  return command === 'XIDMPRECORD' && name.length === CONTENT_HASH_BYTES && /[^ -~]/.test(name);
}
