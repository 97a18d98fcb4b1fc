/**
 * Checks the imports in `src/` against the layer table of ARCHITECTURE.md: each folder may import only what
 * the table allows, and the pure folders may not use I/O, clocks or randomness. Also checks the order of the
 * folders in `src/store` and `src/server`, and that no files import each other in a cycle. Type imports count
 * everywhere.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative, resolve, sep } from 'node:path';

interface Layer {
  /** Folders of `src/` whose modules this layer may import. */
  readonly imports: readonly string[];
  /** Modules of other layers that this layer may import for their types only. */
  readonly typesOf: readonly string[];
  /** Packages and Node built-ins it may import; `undefined` means any. */
  readonly packages?: readonly string[];
  /** Single modules of other layers that it may import. */
  readonly modules?: readonly string[];
}

/**
 * The imports that each layer may use. The store may import `zlib` and `crypto` because it uses only their
 * checksums and hashes, which are pure functions.
 */
export const LAYERS: Readonly<Record<string, Layer>> = {
  raft: { imports: [], typesOf: [], packages: [] },
  store: { imports: [], typesOf: [], packages: ['node:buffer', 'node:zlib', 'node:crypto'] },
  formats: {
    imports: ['store'],
    typesOf: [],
    packages: ['node:buffer', 'node:crypto', 'csv-parse', 'csv-parse/sync', '@exodus/bytes/encoding-lite.js'],
  },
  time: { imports: [], typesOf: [] },
  memory: { imports: ['time'], typesOf: [] },
  console: {
    imports: [],
    typesOf: [],
    packages: ['preact', 'preact/hooks'],
    modules: [
      'server/console/views.ts',
      'server/reports/key-tree.ts',
      'server/reports/memory-summary.ts',
      'server/reports/node-name.ts',
      'server/reports/traffic.ts',
      'server/shards/admin/status-types.ts',
      'server/commands/hints.ts',
      'server/commands/help.ts',
      'store/base/split-words.ts',
    ],
  },
  wal: { imports: ['time'], typesOf: ['raft'], modules: ['memory/address-space.ts'] },
  transport: { imports: ['memory'], typesOf: ['raft'], modules: ['wal/checksum.ts'] },
  server: {
    imports: ['raft', 'store', 'formats', 'time', 'memory', 'wal', 'transport', 'files', 'backup'],
    typesOf: [],
    modules: ['common/errors.ts', 'common/frame.ts', 'common/hidden-cluster.ts', 'resp-client/reply.ts'],
  },
  files: {
    imports: ['store', 'time', 'memory', 'wal', 'formats'],
    typesOf: ['raft'],
    modules: ['common/errors.ts'],
  },
  common: { imports: ['time'], typesOf: [] },
  embedded: { imports: ['store', 'time', 'memory', 'wal', 'formats', 'files', 'common'], typesOf: ['raft'] },
  backup: {
    imports: ['store', 'time', 'memory', 'wal', 'formats', 'files'],
    typesOf: ['raft'],
    modules: ['common/cli-error.ts', 'common/errors.ts'],
  },
  client: { imports: ['time', 'common'], typesOf: ['embedded'] },
  'test-server': { imports: ['common'], typesOf: [], modules: ['server/package-files.ts'] },
  'resp-client': { imports: ['time', 'common', 'formats'], typesOf: [] },
  transfer: {
    imports: ['store', 'time', 'formats', 'files', 'backup', 'common', 'resp-client'],
    typesOf: [],
    modules: ['server/resp/parser.ts'],
  },
  history: {
    imports: ['store', 'formats', 'files', 'backup', 'common', 'resp-client'],
    typesOf: ['raft'],
  },
  gateway: {
    imports: ['common', 'formats', 'resp-client'],
    typesOf: [],
    modules: [
      'server/addresses.ts',
      'server/buffer-pool.ts',
      'server/links/protocol.ts',
      'server/metrics/exposition.ts',
      'server/sockets/output.ts',
      'server/sockets/sent-bytes.ts',
      'transport/handshake.ts',
      'transport/raw-socket.ts',
    ],
  },
  cli: {
    imports: [
      'gateway',
      'history',
      'server',
      'backup',
      'embedded',
      'client',
      'resp-client',
      'transfer',
      'common',
      'files',
      'time',
      'memory',
      'wal',
      'formats',
    ],
    typesOf: ['test-server'],
    modules: [
      'transport/certificate.ts',
      'transport/dial.ts',
      'transport/handshake.ts',
      'transport/releases.ts',
      'transport/identity.ts',
      'transport/node-request.ts',
      'store/base/double.ts',
      'transport/rpc.ts',
      'store/author.ts',
      'store/entry-format.ts',
      'store/slots/ranges.ts',
      'store/slots/slot.ts',
    ],
  },
};

/** Runs inside the nodes of `kvorum/testing`. */
const NODE_CONTROLS: Layer = { imports: ['common', 'server', 'store'], typesOf: ['raft'] };

/** The client's backend for a directory, which is loaded only on demand. */
const CLIENT_DIRECTORY: Layer = { imports: ['time', 'common', 'embedded', 'store', 'files'], typesOf: [] };

/**
 * The folders of `src/server`. Each may import only those before it. `.` stands for the files at the root,
 * except `server.ts` and `shards/shards.ts`, which assemble the others.
 */
const SERVER_ORDER: readonly string[] = [
  'reports . logging config resp json sockets abandonment activity health',
  'rescue engine',
  'access tls pubsub',
  'routing locks transactions',
  'shards shards/map shards/migration shards/proxy shards/shards.ts shards/admin',
  'cluster backup',
  'commands clients links sentinel',
  'http watch api upstash metrics console',
  'node',
  'server.ts testing',
].flatMap((group) => group.split(' '));

/** The same for `src/store`. Each file at its root has a place of its own. */
const STORE_ORDER: readonly string[] = [
  'base author.ts limit-errors.ts limit-patterns.ts errors.ts entry-format.ts reply.ts tree-reply.ts recording.ts key-specs.ts script-budget.ts',
  'reply-capacity.ts slots json types rdb keyspace replicated transactions shard',
  'replicated-state.ts context.ts command.ts tickets.ts',
  'arity.ts scope.ts estimate.ts budget.ts lease-effects.ts slot-locks.ts waiting-calls.ts',
  'acl scripts migration commands table.ts encoding',
  'census.ts merged-calls.ts preconditions.ts skipping.ts apply-batch.ts participant.ts store-state.ts state-machine.ts',
  'empty-polls.ts reply-size.ts testing',
].flatMap((group) => group.split(' '));

const ORDERS: Readonly<Record<string, readonly string[]>> = { server: SERVER_ORDER, store: STORE_ORDER };

/**
 * Additional imports that individual files may use. The Lua interpreter is code in a package file, so reading
 * it is equivalent to an import.
 */
const EXCEPTIONS: Readonly<Record<string, readonly string[]>> = {
  'store/json/path.ts': ['json-p3'],
  'store/json/patterns.ts': ['re2js'],
  'store/scripts/lua-binary.ts': ['node:fs', 'node:module'],
};

/** Globals that would make a pure layer depend on the world outside it. */
const IMPURE =
  /\b(?:Date\.now|new Date\(|Math\.random|setTimeout|setInterval|setImmediate|process\.|performance\.|fetch\(|crypto\.|random(?:Bytes|UUID|Int|Fill)|async |await |Promise\b)/;
const PURE_LAYERS = ['raft', 'store'];

/**
 * Functions whose results are implementation-defined in ECMAScript, so nodes with different processors or
 * Node releases could diverge. Powers of two are exact everywhere, and so are powers of BigInts.
 */
const ENGINE_DEFINED =
  /\bMath\.(?:a?(?:sin|cos|tan)h?|atan2|cbrt|exp(?:m1)?|hypot|log(?:2|10|1p)?|pow)\b|(?<!\b2|\dn) \*\*=? (?!BigInt\()|\bIntl\b|\blocaleCompare\b|\btoLocale\w+|\.normalize\(/;
const ENGINE_DEFINED_REMEDY =
  'differs between engines and processors, and replicas would come apart: use logarithm.ts, trigonometry.ts, ' +
  'products in place of powers, and < for the order of texts';

/**
 * Modules that define the log's shared types: the types themselves, the constructors of its branded numbers,
 * and the encoding of a configuration.
 */
const SHARED_MODULES = ['raft/types.ts', 'raft/configuration.ts'];

/** Returns every violation of the table in the sources under `root`, one line each. */
export function violations(root: string): string[] {
  const found: string[] = [];
  const graph = new Map<string, string[]>();
  for (const file of sources(root)) {
    const path = relative(root, file).split(sep).join('/');
    const folder = path.includes('/') ? path.slice(0, path.indexOf('/')) : '';
    const layer = layerOf(path, folder);
    if (layer === undefined) {
      found.push(`${path}: the folder "${folder}" is not in the layer table; add it there first`);
      continue;
    }
    const order = ORDERS[folder];
    if (order !== undefined && !order.includes(placeOf(path))) {
      found.push(`${path}: "${placeOf(path)}" is not in ${folder.toUpperCase()}_ORDER; add it there first`);
      continue;
    }
    const text = readFileSync(file, 'utf8');
    const targets: string[] = [];
    graph.set(path, targets);
    for (const { specifier, typeOnly } of importsOf(text)) {
      if (!specifier.startsWith('.')) {
        const excepted = EXCEPTIONS[path]?.includes(specifier) === true;
        if (layer.packages !== undefined && !layer.packages.includes(specifier) && !excepted) {
          found.push(
            `${path}: imports "${specifier}"; ${folder} may import ${layer.packages.join(', ') || 'no package'}`,
          );
        }
        continue;
      }
      const target = relative(root, resolve(dirname(file), specifier))
        .split(sep)
        .join('/');
      const targetFolder = target.slice(0, Math.max(0, target.indexOf('/')));
      targets.push(target);
      if (
        order !== undefined &&
        targetFolder === folder &&
        order.indexOf(placeOf(target)) > order.indexOf(placeOf(path))
      )
        found.push(`${path}: imports "${target}", which comes later in the order of src/${folder}`);
      if (targetFolder === folder || layer.imports.includes(targetFolder)) continue;
      if (layer.modules?.includes(target) === true) continue;
      const typesAllowed =
        layer.typesOf.includes(targetFolder) && (typeOnly || SHARED_MODULES.includes(target));
      if (!typesAllowed)
        found.push(`${path}: imports "${target}", which the layer table does not grant to ${folder}`);
    }
    if (PURE_LAYERS.includes(folder)) {
      withoutComments(text)
        .split('\n')
        .forEach((line, at) => {
          const impure = IMPURE.exec(line);
          if (impure !== null) found.push(`${path}:${at + 1}: "${impure[0]}" in a pure layer`);
          const own = ENGINE_DEFINED.exec(line);
          if (own !== null) found.push(`${path}:${at + 1}: "${own[0].trim()}" ${ENGINE_DEFINED_REMEDY}`);
        });
    }
  }
  return [...found, ...cycles(graph)];
}

function layerOf(path: string, folder: string): Layer | undefined {
  if (path.startsWith('client/directory')) return CLIENT_DIRECTORY;
  return path.startsWith('cli/dev/supervisor/node-') ? NODE_CONTROLS : LAYERS[folder];
}

/**
 * Returns the name that stands for a file in its layer's order. Subfolders in the store have their parent's.
 */
function placeOf(path: string): string {
  const [layer, ...parts] = path.split('/');
  if (layer === 'store') return parts[0] ?? '';
  // The subfolders of the engine group its files by topic, and have no order.
  if (parts[0] === 'engine') return 'engine';
  const inLayer = parts.join('/');
  return SERVER_ORDER.includes(inLayer) ? inLayer : dirname(inLayer);
}

/** Returns one line for each import that closes a cycle in a depth-first search. */
function cycles(graph: ReadonlyMap<string, readonly string[]>): string[] {
  const found: string[] = [];
  const visited = new Set<string>();
  const visit = (path: string, importers: readonly string[]): void => {
    const start = importers.indexOf(path);
    if (start !== -1) found.push(`import cycle: ${[...importers.slice(start), path].join(' -> ')}`);
    if (visited.has(path)) return;
    visited.add(path);
    for (const target of new Set(graph.get(path))) visit(target, [...importers, path]);
  };
  for (const path of graph.keys()) visit(path, []);
  return found;
}

function sources(folder: string): string[] {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && /\.tsx?$/.test(entry.name) && !entry.name.endsWith('.test.ts'))
    .map((entry) => join(entry.parentPath, entry.name));
}

export function* importsOf(text: string): Generator<{ specifier: string; typeOnly: boolean }> {
  const statement =
    /^\s*(?:import|export)\s+(type\s)?[^'"]*?from\s*['"]([^'"]+)['"]|import\(\s*['"]([^'"]+)['"]|^\s*import\s*['"]([^'"]+)['"]/gm;
  for (const match of text.matchAll(statement)) {
    const specifier = match[2] ?? match[3] ?? match[4];
    if (specifier !== undefined) yield { specifier, typeOnly: match[1] !== undefined };
  }
}

/** Blanks out comments, keeping the line count. Good enough for sources that the formatter has laid out. */
function withoutComments(text: string): string {
  return text.replaceAll(/\/\*[\s\S]*?\*\/|(?<=^|\s)\/\/.*$/gm, (comment) =>
    comment.replaceAll(/[^\n]/g, ' '),
  );
}

if (import.meta.main) {
  const found = violations(resolve(import.meta.dirname, '../src'));
  for (const line of found) console.error(line);
  if (found.length > 0) process.exitCode = 1;
  else console.log('imports: the layer table holds');
}
