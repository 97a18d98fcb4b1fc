/**
 * Runs commands, and lists them with their replies. Neither is saved in browser storage.
 *
 * Tab completes a word, the arrow keys browse the history, and CLEAR clears the output. Flushes, and KEYS on
 * more than 100,000 keys, ask for confirmation. Commands that need a connection, such as MULTI and SUBSCRIBE,
 * are rejected, and BLPOP does not block. Each pasted line is one command.
 */
import type { VNode } from 'preact';
import { useContext, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { nodeNameOf } from '../../server/reports/node-name.ts';
import { helpOn } from '../../server/commands/help.ts';
import { Hints } from '../../server/commands/hints.ts';
import type { Session } from '../../server/console/views.ts';
import { ask, selected, view } from '../base/api.ts';
import { jsonOf, visible } from '../base/bytes.ts';
import { duration } from '../base/format.ts';
import { useLoad } from '../base/use-load.ts';
import { Confirm } from '../parts/dialog.tsx';
import { Pending } from '../parts/widgets.tsx';
import { argumentsOf } from './arguments.ts';
import { exchanges, EXCHANGES_MAX, NotSent } from './exchanges.ts';
import { Prompt } from './prompt.tsx';
import { type Reply, replyText } from './reply-text.ts';

const LINE_CHARS_MAX = 1000;

const FLUSHALL = { title: 'Delete all keys?', body: 'FLUSHALL empties every database.', verb: 'Delete all' };
const flushDb = (database: number): typeof FLUSHALL => ({
  title: `Delete all keys of database ${database}?`,
  body: 'FLUSHDB does not affect the other databases.',
  verb: 'Delete all',
});
const KEYS = {
  title: 'Scan all keys in one command?',
  body: 'With this many keys, KEYS blocks every other client. SCAN and the Keys page do not.',
  verb: 'Run KEYS',
};

export function CommandLine({ session }: { session: Session }): VNode {
  const loaded = useLoad(
    () => view('commands').then(({ all, ...rest }) => ({ hints: new Hints(all), ...rest })),
    [],
  );
  const confirm = useContext(Confirm);
  const [revision, redraw] = useState({});
  const log = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    exchanges.onChange = () => redraw({});
  }, []);
  useLayoutEffect(() => {
    log.current?.scrollTo(0, log.current.scrollHeight);
  }, [revision, loaded.data]);
  if (loaded.data === undefined) return <Pending of={loaded} />;
  const { hints, local, manyKeys } = loaded.data;

  const entered = (lines: readonly string[], accepted: () => void): void => {
    const { database } = selected;
    const names = lines.map((line) => {
      const args = argumentsOf(line);
      return typeof args === 'string' ? '' : (args[0]?.toUpperCase() ?? '');
    });
    const run = (): string => {
      accepted();
      if (names.includes('CLEAR')) exchanges.clear();
      const commands = lines.filter((_, at) => names[at] !== 'CLEAR');
      exchanges.run(commands, database, (line) => replyTo(line, database, hints, local));
      return '';
    };
    const warnings = Object.entries({
      FLUSHALL,
      FLUSHDB: flushDb(database),
      ...(manyKeys && { KEYS }),
    }).flatMap(([name, warning]) => (names.includes(name) ? warning : []));
    const [worst] = warnings;
    if (worst === undefined) return void run();
    confirm({
      ...worst,
      body: warnings.map(({ body }) => <p>{body}</p>),
      danger: true,
      act: async () => run(),
    });
  };
  return (
    <div class="card terminal">
      <div ref={log} role="log" aria-label="Commands and replies" tabIndex={0}>
        <p class="muted">
          Try INFO, SET greeting hello, or HELP. Commands on keys run on the leader; INFO and the like report
          on {nodeNameOf(session.node)}.
        </p>
        {exchanges.isCut && <p class="muted">Only the latest {EXCHANGES_MAX} commands are shown.</p>}
        {exchanges.list.map((exchange) => (
          <div key={exchange}>
            <p class="data typed">
              {visible(exchange.line.slice(0, LINE_CHARS_MAX))}
              {exchange.line.length > LINE_CHARS_MAX && '…'}{' '}
              <small>
                database {exchange.database}
                {exchange.reply && ` · ${duration(exchange.reply.ms)}`}
              </small>
            </p>
            <pre class={exchange.reply?.failed ? 'data error' : 'data'}>{exchange.reply?.text ?? '…'}</pre>
          </div>
        ))}
      </div>
      <Prompt hints={hints} history={exchanges.list.map(({ line }) => line)} entered={entered} />
    </div>
  );
}

/** Produces the output for one typed line. */
async function replyTo(
  line: string,
  database: number,
  hints: Hints,
  local: readonly string[],
): Promise<string> {
  const args = argumentsOf(line);
  if (typeof args === 'string') throw new NotSent(`Not sent: ${args}.`);
  const [name = '', sub] = args.slice(0, 2).map((word) => word.toLowerCase());
  if (name === 'select') throw new NotSent('Not sent: choose the database above.');
  if (name === 'help') return helpOn(hints, args.slice(1), 'CLEAR empties this list').trim();
  const isLocal = local.includes(name) || local.includes(`${name}|${sub}`);
  const { result } = await (isLocal
    ? ask<{ result: Reply }>('v1/console/local', { body: { args } })
    : ask<{ result: Reply }>('v1/command', { body: args.map(jsonOf), typed: true, database }));
  return replyText(result, isLocal);
}
