/** The matching keys as a tree of folders. One scan counts and lists the root and all open folders. */
import type { VNode } from 'preact';
import { useRef, useState } from 'preact/hooks';
import {
  FirstRows,
  FOLDER_ROWS,
  type FolderPage,
  type FolderRow,
  type KeyRow,
  OPEN_FOLDERS_MAX,
  RANGE_MS,
  subfolderOf,
  type TreeRow,
} from '../../server/reports/key-tree.ts';
import { shownKey } from '../base/bytes.ts';
import { counted, duration, size } from '../base/format.ts';
import { useLoad } from '../base/use-load.ts';
import { Pager, Problem, Table } from '../parts/widgets.tsx';
import { KeyName, TypeBadge } from './key-name.tsx';
import { scan, type Scope, wholeName } from './scan.ts';

const COLUMNS = ['Key', 'Type', 'TTL', 'Memory'];
/** Deeper rows are not indented further. */
const INDENTS_MAX = 6;
/** The pause between scans is this multiple of a node's work, so that a live page takes 5 % of its time. */
const PAUSE_FACTOR = 19;

/** The open folders, oldest first, each with the cursors of the pages that the user has moved on to. */
type OpenFolders = ReadonlyMap<string, readonly string[]>;

interface Scanned {
  readonly matched: number;
  /** The share of the keys that has been scanned. */
  readonly done: number;
  readonly workMs: number;
  readonly pages: readonly (FolderPage & { readonly rows: readonly TreeRow[] })[];
}

interface Props {
  readonly scope: Scope;
  readonly separators: string;
  /** The keys are scanned again when this changes. */
  readonly round: object;
  readonly open: string | null;
  readonly setOpen: (key: string) => void;
  readonly linkTo: (key: string) => string;
  /** Offers to delete the matching keys that have this prefix; `null` if the user may not. */
  readonly remove: ((prefix: string) => void) | null;
}

export function KeyTree(props: Props): VNode {
  const { scope, separators, round, open, setOpen, remove } = props;
  // All matching keys are in the folder in which their common prefix ends.
  const root = foldersOf(scope.prefix, '', separators).at(-1) ?? '';
  const [folders, setFolders] = useState<OpenFolders>(() => {
    const above = open?.startsWith(root) ? foldersOf(open, root, separators) : [];
    return new Map([root, ...above].slice(0, OPEN_FOLDERS_MAX).map((name) => [name, []]));
  });
  const [partial, setPartial] = useState<Scanned>();
  const [error, setError] = useState<Error>();
  // Closing a folder starts no scan, but the next one leaves it out.
  const wanted = useRef(folders);
  wanted.current = folders;
  const loaded = useLoad(
    (signal) => scanTree(props, wanted.current, signal, setPartial),
    [round],
    'live',
    ({ workMs }) => PAUSE_FACTOR * workMs,
  );

  const show = (name: string, trail: readonly string[]): void => {
    const next = new Map(folders).set(name, trail);
    const oldest = [...next.keys()].find((each) => !name.startsWith(each)) ?? name;
    setFolders(next.size > OPEN_FOLDERS_MAX ? without(next, oldest) : next);
    loaded.reload();
  };
  const pageOf = (scanned: Scanned | undefined, name: string): readonly TreeRow[] | undefined =>
    scanned?.pages.find((page) => page.name === name && page.after === (folders.get(name)?.at(-1) ?? ''))
      ?.rows;
  const rowsOf = (name: string, depth: number): VNode[] => {
    const trail = folders.get(name);
    if (trail === undefined) return [];
    const complete = pageOf(loaded.data, name);
    const rows = complete ?? pageOf(partial, name) ?? [];
    const last = rows.length > FOLDER_ROWS ? rows[FOLDER_ROWS - 1] : undefined;
    const place = { parent: depth === 0 ? '' : name, depth };
    const lines = rows.slice(0, FOLDER_ROWS).flatMap((row) => {
      if (!('count' in row))
        return (
          <Key
            key={row.id}
            {...props}
            {...place}
            row={row}
            choose={() => void wholeName(row).then(setOpen, setError)}
          />
        );
      const isOpen = folders.has(row.name);
      const toggle = (): void => (isOpen ? setFolders(without(folders, row.name)) : show(row.name, []));
      return [
        <Folder key={row.id} {...place} row={row} isOpen={isOpen} toggle={toggle} remove={remove} />,
        ...rowsOf(row.name, depth + 1),
      ];
    });
    if (last === undefined && trail.length === 0) return lines;
    const next = last === undefined ? null : () => complete && show(name, [...trail, last.id]);
    return [
      ...lines,
      <tr key={`p${name}`}>
        <td colSpan={COLUMNS.length}>
          <Pager
            page={trail.length + 1}
            previous={() => show(name, trail.slice(0, -1))}
            next={next}
            isEmpty={complete?.length === 0}
          />
        </td>
      </tr>,
    ];
  };

  const { matched = 0 } = loaded.data ?? partial ?? {};
  const isScanning =
    !loaded.error && [...folders.keys()].some((name) => pageOf(loaded.data, name) === undefined);
  const isFiltered = scope.prefix + scope.pattern + scope.type !== '' || scope.lease !== 0;
  return (
    <>
      <div class="row status">
        <p class="muted grow">
          {loaded.data ? counted(matched, isFiltered ? 'matching key' : 'key') : isScanning && 'Scanning…'}
        </p>
        {isScanning && <progress aria-label="Scan" value={(partial?.done ?? 0) % 1} />}
        {loaded.data && matched > 0 && remove && (
          <button class="link danger" onClick={() => remove(scope.prefix)}>
            {isFiltered ? 'Delete matching keys' : 'Delete all keys'}
          </button>
        )}
      </div>
      <Problem error={error ?? loaded.error} />
      {loaded.error && scope.prefix !== '' && scope.pattern === '' && (
        <button onClick={() => setOpen(scope.prefix)}>Open the key of exactly this name</button>
      )}
      <div class="scroll" aria-busy={isScanning} onClick={() => setError(undefined)}>
        <Table name="Keys" class="keys tree" columns={COLUMNS}>
          {rowsOf(root, 0)}
        </Table>
      </div>
      {loaded.data?.matched === 0 && (
        <p class="empty">{isFiltered ? 'No key matches.' : 'There are no keys that you may read.'}</p>
      )}
    </>
  );
}

async function scanTree(
  { scope, separators }: Props,
  open: OpenFolders,
  signal: AbortSignal,
  progress: (scanned: Scanned) => void,
): Promise<Scanned> {
  const folders = Array.from(open, ([name, trail]) => ({ name, after: trail.at(-1) ?? '' }));
  const merged = folders.map(() => new FirstRows());
  let scanned: Scanned = { matched: 0, done: 0, workMs: 0, pages: [] };
  for await (const [parts, done] of scan('tree', scope, { separators, folders }, signal)) {
    let { matched } = scanned;
    for (const part of parts) {
      matched += part.matched;
      for (const [at, rows] of part.rows.entries()) for (const row of rows) merged[at]?.add(row);
    }
    scanned = {
      matched,
      done,
      workMs: scanned.workMs + RANGE_MS * Math.max(...parts.map(({ load }) => load)),
      pages: folders.map((page, at) => ({ ...page, rows: merged[at]?.sorted() ?? [] })),
    };
    progress(scanned);
  }
  return scanned;
}

/** Returns the folders below `root` that hold the key, outermost first. */
function foldersOf(key: string, root: string, separators: string): string[] {
  const folder = subfolderOf(key, root, separators);
  return folder === null ? [] : [folder, ...foldersOf(key, folder, separators)];
}

function without(folders: OpenFolders, closed: string): OpenFolders {
  return new Map([...folders].filter(([name]) => !name.startsWith(closed)));
}

interface Placed {
  readonly parent: string;
  readonly depth: number;
}

function indented(depth: number): { '--depth': number } {
  return { '--depth': Math.min(depth, INDENTS_MAX) };
}

function Folder(
  props: Placed & Pick<Props, 'remove'> & { row: FolderRow; isOpen: boolean; toggle: () => void },
): VNode {
  const { name, count } = props.row;
  const { remove } = props;
  return (
    <tr class="folder" style={indented(props.depth)}>
      <td colSpan={COLUMNS.length}>
        <div>
          <button class="link data" aria-expanded={props.isOpen} onClick={props.toggle}>
            <KeyName name={name} folder={props.parent} />
          </button>
          <small>{counted(count, 'key')}</small>
          {remove && (
            <button class="link danger" aria-label={`Delete ${shownKey(name)}`} onClick={() => remove(name)}>
              Delete
            </button>
          )}
        </div>
      </td>
    </tr>
  );
}

function Key(props: Placed & Props & { row: KeyRow; choose: () => void }): VNode {
  const { name, bucket, type, ttlMs, isLeased, size: bytes } = props.row;
  // A lease may end at any time before the TTL.
  const ttl = isLeased ? 'by lease' : ttlMs === null ? null : duration(ttlMs);
  const label = <KeyName name={name} folder={props.parent} />;
  return (
    <tr aria-current={bucket === null && name === props.open} style={indented(props.depth)}>
      <td>
        {bucket === null ? (
          <a class="data" href={props.linkTo(name)}>
            {label}
          </a>
        ) : (
          <button class="link data" onClick={props.choose}>
            {label}
          </button>
        )}
      </td>
      <td>
        <TypeBadge type={type} />
      </td>
      <td class={ttl === null ? 'muted none' : 'ttl'}>{ttl ?? '–'}</td>
      <td>{size(bytes)}</td>
    </tr>
  );
}
