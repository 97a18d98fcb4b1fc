/**
 * Runs commands, and lists them with their replies. Neither is saved in browser storage.
 *
 * Tab completes a word, the arrow keys browse the history, and CLEAR clears the output. Flushes, and KEYS on
 * more than 100,000 keys, ask for confirmation. Commands that need a connection, such as MULTI and SUBSCRIBE,
 * are rejected, and BLPOP does not block.
 */
import type { VNode } from 'preact';
import { useContext, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { nodeNameOf } from '../../server/reports/node-name.ts';
import { helpOn } from '../../server/commands/help.ts';
import { Hints } from '../../server/commands/hints.ts';
import type { Session } from '../../server/console/views.ts';
import { type ApiError, ask, login, selected, view } from '../base/api.ts';
import { jsonOf, visible } from '../base/bytes.ts';
import { duration } from '../base/format.ts';
import { useLoad } from '../base/use-load.ts';
import { Confirm } from '../parts/dialog.tsx';
import { Pending } from '../parts/widgets.tsx';
import { argumentsOf } from './arguments.ts';
import { Prompt } from './prompt.tsx';
import { errorText, type Reply, replyText } from './reply-text.ts';

const EXCHANGES_MAX = 100;
const LINE_CHARS_MAX = 1000;

const FLUSHALL = { title: 'Delete all keys?', body: 'FLUSHALL empties every database.', verb: 'Delete all' };
const flushDb = (database: number): typeof FLUSHALL => ({
  title: `Delete all keys of database ${database}?`,
  body: 'The other databases keep their keys.',
  verb: 'Delete all',
});
const KEYS = {
  title: 'Scan all keys in one command?',
  body: 'With this many keys, KEYS blocks every other client. SCAN and the Keys page do not.',
  verb: 'Run KEYS',
};

interface Exchange {
  readonly line: string;
  reply?: { readonly text: string; readonly failed: boolean; readonly ms: number };
}

/**
 * The commands entered so far, with their replies. Kept across page changes, and cleared when the user
 * changes.
 */
const exchanges: Exchange[] = [];
login.addEventListener('change', () => exchanges.splice(0));
/** Commands run in the order in which they were typed. */
let queue: Promise<void> = Promise.resolve();

export function CommandLine({ session }: { session: Session }): VNode {
  const loaded = useLoad(
    () => view('commands').then(({ all, ...rest }) => ({ hints: new Hints(all), ...rest })),
    [],
  );
  const confirm = useContext(Confirm);
  const [, redraw] = useState({});
  const log = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    log.current?.scrollTo(0, log.current.scrollHeight);
  });
  if (loaded.data === undefined) return <Pending of={loaded} />;
  const { hints, local, manyKeys } = loaded.data;

  const run = (line: string, args: readonly string[] | string): void => {
    const exchange: Exchange = { line };
    const { database } = selected;
    if (exchanges.push(exchange) > EXCHANGES_MAX) exchanges.shift();
    redraw({});
    queue = queue.then(async () => {
      const began = performance.now();
      const reply = await replyTo(args, database, hints, local).then(
        (text) => ({ text, failed: false }),
        (error: ApiError) => ({ text: errorText(error), failed: true }),
      );
      exchange.reply = { ...reply, ms: performance.now() - began };
      redraw({});
    });
  };
  const entered = (line: string): void => {
    const args = argumentsOf(line);
    const name = typeof args === 'string' ? '' : (args[0]?.toUpperCase() ?? '');
    if (name === 'CLEAR') return redraw(exchanges.splice(0));
    const warning = { FLUSHALL, FLUSHDB: flushDb(selected.database), KEYS: manyKeys && KEYS }[name];
    if (!warning) return run(line, args);
    const act = async (): Promise<string> => {
      run(line, args);
      return '';
    };
    confirm({ ...warning, danger: true, act });
  };
  return (
    <div class="card terminal">
      <div ref={log} role="log" aria-label="Commands and replies" tabIndex={0}>
        <p class="muted">
          Try INFO, SET greeting hello, or HELP. Commands on keys run on the leader; INFO and the like report
          on {nodeNameOf(session.node)}.
        </p>
        {exchanges.map((exchange) => (
          <div key={exchange}>
            <p class="data typed">
              {visible(exchange.line.slice(0, LINE_CHARS_MAX))}
              {exchange.line.length > LINE_CHARS_MAX && '…'}{' '}
              <small>{exchange.reply && duration(exchange.reply.ms)}</small>
            </p>
            <pre class={exchange.reply?.failed ? 'data error' : 'data'}>{exchange.reply?.text ?? '…'}</pre>
          </div>
        ))}
      </div>
      <Prompt hints={hints} history={exchanges.map(({ line }) => line)} entered={entered} />
    </div>
  );
}

/** Produces the output for one typed line. */
async function replyTo(
  args: readonly string[] | string,
  database: number,
  hints: Hints,
  local: readonly string[],
): Promise<string> {
  if (typeof args === 'string') return `Not sent: ${args}.`;
  const [name = '', sub] = args.slice(0, 2).map((word) => word.toLowerCase());
  if (name === 'select') return 'Not sent: choose the database above.';
  if (database !== selected.database) return 'Not sent: another database was chosen meanwhile.';
  if (name === 'help') return helpOn(hints, args.slice(1), 'CLEAR empties this list').trim();
  const isLocal = local.includes(name) || local.includes(`${name}|${sub}`);
  const { result } = await (isLocal
    ? ask<{ result: Reply }>('v1/console/local', { body: { args } })
    : ask<{ result: Reply }>('v1/command', { body: args.map(jsonOf), typed: true }));
  return replyText(result, isLocal);
}
