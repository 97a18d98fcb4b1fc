/**
 * The key browser: a search and the tree of its keys, next to the open key. The URL holds both.
 *
 * So any view can be bookmarked: `#keys?db=2&match=user:*:cart&type=hash&key=user:42:cart`. A search is
 * described in `scan.ts`. Names are grouped into folders at each `:` and `/`.
 */
import type { VNode } from 'preact';
import { useContext, useState } from 'preact/hooks';
import type { Session } from '../../server/console/views.ts';
import { ALL_SEPARATORS } from '../../server/reports/key-tree.ts';
import { selected } from '../base/api.ts';
import { may, mayChange } from '../base/permissions.ts';
import { changeParams, linkTo, type Params } from '../base/route.ts';
import { Confirm } from '../parts/dialog.tsx';
import { Search, Select } from '../parts/widgets.tsx';
import { bulkDeletion } from './bulk-deletion.tsx';
import { BytesField, bytesIn, nameIn } from './fields.tsx';
import { LeaseLink } from './lock-view.tsx';
import { filterOf } from './scan.ts';
import { Split, useOpenKey } from './split.tsx';
import { createKey } from './store.ts';
import { KeyTree } from './tree.tsx';
import { NEW_TYPES, TYPE_NAMES, typeName, type ValueType } from './types.ts';

const MATCH_CHARS_MAX = 1000;
const LAYOUTS = { [ALL_SEPARATORS]: 'Tree by : and /', ':': 'Tree by :', '/': 'Tree by /', '': 'Flat list' };

export function KeyBrowser({ session, params }: { session: Session; params: Params }): VNode {
  const confirm = useContext(Confirm);
  const { match = '', type = '', by = ALL_SEPARATORS } = params;
  const separators = Object.hasOwn(LAYOUTS, by) ? by : ALL_SEPARATORS;
  const lease = /^\d{1,15}$/.test(params['lease'] ?? '') ? Number(params['lease']) : 0;
  const isGlob = params['glob'] !== undefined;
  const { database } = selected;
  const scope = { ...filterOf(match, isGlob), type, lease, database, buckets: session.buckets };
  const [open, setOpen] = useOpenKey('keys', params);
  const [round, setRound] = useState({});
  const changed = (): void => setRound({});
  const change = (changes: Params, mode?: 'replace'): void => changeParams('keys', changes, mode);
  const newTypes = Object.entries(NEW_TYPES).flatMap(([name, { adds }]) =>
    mayChange(session, adds) ? name : [],
  );
  const create = (): void =>
    confirm({
      title: 'New key',
      subject: `In database ${database}`,
      body: <NewKey types={newTypes} />,
      verb: 'Create',
      async act(values, once) {
        const key = nameIn(values);
        const { add, fields } = NEW_TYPES[values('type')] as ValueType;
        const call = add(
          key,
          fields.map((name) => bytesIn(values, name)),
        );
        await createKey(once, { database, key }, call);
        setOpen(key);
        changed();
        return 'The key is created.';
      },
    });
  return (
    <Split open={open} setOpen={setOpen} changed={changed}>
      <div class="row">
        <Search
          name="Prefix or pattern"
          placeholder="Prefix, or pattern with *"
          maxLength={MATCH_CHARS_MAX}
          value={match}
          search={(text) => change({ match: text || undefined }, 'replace')}
        />
        {newTypes.length > 0 && (
          <button class="primary" onClick={create}>
            New key
          </button>
        )}
      </div>
      <div class="row filters">
        <Select
          name="Show"
          options={{ '': 'All types', ...TYPE_NAMES }}
          value={type}
          choose={(chosen) => change({ type: chosen || undefined })}
        />
        <Select
          name="Layout"
          options={LAYOUTS}
          value={separators}
          choose={(chosen) => change({ by: chosen === ALL_SEPARATORS ? undefined : chosen })}
        />
        <label class="inline" title="Match whole names as SCAN does, with *, ?, [a-z] and \">
          <input
            type="checkbox"
            checked={isGlob}
            onChange={() => change({ glob: isGlob ? undefined : '1' })}
          />
          Glob
        </label>
        <button onClick={changed}>Reload</button>
      </div>
      {lease !== 0 && (
        <p class="row">
          <span>
            Only keys and locks of lease <LeaseLink id={lease} />
          </span>
          <button class="link" onClick={() => change({ lease: undefined })}>
            Show all
          </button>
        </p>
      )}
      <KeyTree
        key={JSON.stringify([match, isGlob, type, lease, separators])}
        scope={scope}
        separators={separators}
        round={round}
        open={open}
        setOpen={setOpen}
        linkTo={(key) => linkTo('keys', { ...params, key })}
        remove={
          may(session, 'del', 'exists')
            ? (prefix) => confirm(bulkDeletion({ ...scope, prefix }, changed))
            : null
        }
      />
    </Split>
  );
}

function NewKey({ types }: { types: readonly string[] }): VNode {
  const [type, setType] = useState(types[0] ?? '');
  return (
    <>
      <BytesField name="Name" />
      <label>
        Type
        <select name="type" onChange={({ currentTarget }) => setType(currentTarget.value)}>
          {types.map((name) => (
            <option value={name}>{typeName(name)}</option>
          ))}
        </select>
      </label>
      {NEW_TYPES[type]?.fields.map((name) => (
        <BytesField key={name} name={name} />
      ))}
    </>
  );
}
