/** Operator actions on the cluster. Each prompts for the cluster secret, which is never stored. */
import { useContext } from 'preact/hooks';
import type { Session } from '../../server/console/views.ts';
import { ask, download, type RequestOptions } from '../base/api.ts';
import { bytesOf } from '../base/bytes.ts';
import { hasCode } from '../base/errors.ts';
import { type FormValues, Confirm, type DialogOptions } from '../parts/dialog.tsx';

const MEMBERS = 'v1/cluster/members';
const NEWCOMER = 'v1/console/newcomer';

export interface Actions {
  /** `from` is `null` if no leader is known. If `to` is `null`, the leader chooses its successor. */
  readonly transferLeadership: (from: string | null, to: string | null) => void;
  readonly add: () => void;
  readonly promote: (id: string) => void;
  readonly remove: (id: string) => void;
  readonly backUp: () => void;
}

type Action = Omit<DialogOptions, 'act'> & {
  readonly act: (secret: RequestOptions, values: FormValues, closed: AbortSignal) => Promise<string>;
};

/** Returns `null` if the user can't manage the cluster. */
export function useActions({ hasSecret, mayOperate, shard }: Session, changed: () => void): Actions | null {
  const confirm = useContext(Confirm);
  if (!mayOperate) return null;
  const offer = ({ body, act, ...dialog }: Action): void =>
    confirm({
      ...dialog,
      body: (
        <>
          {body}
          {hasSecret && (
            <label>
              Cluster secret
              <input name="secret" type="password" autocomplete="off" required />
            </label>
          )}
        </>
      ),
      async act(values, _once, closed) {
        try {
          // A browser sends only bytes in a header.
          const secret = hasSecret ? { authorization: `Bearer ${bytesOf(values('secret'))}` } : {};
          return await act(secret, values, closed);
        } catch (error) {
          const wrong = hasSecret && hasCode(error, 'secret');
          throw wrong ? new Error('This is not the --cluster-secret of the node.') : error;
        } finally {
          changed();
        }
      },
    });
  return {
    transferLeadership: (from, to) => offer(transferLeadership(from, to)),
    add: () => offer(add()),
    promote: (id) => offer(promote(id)),
    remove: (id) => offer(remove(id)),
    backUp: () => offer(backUp(shard)),
  };
}

const transferLeadership = (from: string | null, to: string | null): Action => ({
  title: `Transfer leadership from ${from ?? 'the leader'} to ${to ?? 'another node'}?`,
  body: <p>Writes pause briefly, and clients are redirected to the new leader.</p>,
  verb: 'Transfer',
  async act(secret) {
    await ask('v1/cluster/transfer', { ...secret, body: { from: from ?? undefined, to: to ?? undefined } });
    return `${to ?? 'Another node'} is now the leader.`;
  },
});

const add = (): Action => ({
  title: 'Add a node',
  body: (
    <>
      <p>
        Start the new node with <code>--join wait</code>, a new id and an empty data directory. It receives
        all data, and becomes a voter when it has caught up.
      </p>
      <label>
        HTTP address of the new node
        <input name="url" type="url" placeholder="http://10.0.0.4:7380" required />
      </label>
      <label class="inline">
        <input name="learner" type="checkbox" />
        Keep it a learner, without a vote
      </label>
    </>
  ),
  verb: 'Add',
  async act(secret, values) {
    const url = new URL(values('url')).origin;
    const node = await ask<{ id: string }>(NEWCOMER, { ...secret, body: { url } });
    await ask(MEMBERS, { ...secret, body: { ...node, learner: values('learner') !== '' } });
    await ask(NEWCOMER, { ...secret, body: { url, enlist: true } });
    return `${node.id} is added.`;
  },
});

const promote = (id: string): Action => ({
  title: `Promote ${id} to a voter?`,
  body: <p>From then on {id} counts towards the majority, and can become the leader.</p>,
  verb: 'Promote',
  async act(secret) {
    await ask(`${MEMBERS}/${id}/promote`, { ...secret, body: {} });
    return `${id} is a voter.`;
  },
});

const remove = (id: string): Action => ({
  title: `Remove ${id} from the cluster?`,
  body: (
    <>
      <p>This can't be undone: the id {id} can't be reused. Fewer voters may survive fewer failures.</p>
      <label>
        Type the id to confirm
        <input name="node" data-confirms autocomplete="off" required />
      </label>
    </>
  ),
  verb: 'Remove',
  danger: true,
  async act(secret, values) {
    if (values('node') !== id) throw new Error(`Type ${id} to remove that node.`);
    await ask(`${MEMBERS}/${id}`, { ...secret, method: 'DELETE' });
    return `${id} is removed; stop its process.`;
  },
});

const backUp = (shard: string | null): Action => ({
  title: shard === null ? 'Download a backup?' : `Download a backup of the shard ${shard} alone?`,
  body: (
    <p>
      The file holds a point-in-time copy of all data and the hashes of all passwords. It is encrypted only
      with <code>--backup-encrypt-to</code>. For gigabytes{shard !== null && ', or for all shards,'} use{' '}
      <code>kvorum backup</code>.
    </p>
  ),
  verb: 'Download',
  stoppable: true,
  async act(secret, _values, signal) {
    const query = shard === null ? '' : `?shard=${encodeURIComponent(shard)}`;
    return `Downloaded ${await download(`v1/snapshot${query}`, { ...secret, signal })}.`;
  },
});
