/**
 * Tests the package as it would be published. Packs it, checks it with publint and arethetypeswrong, and
 * installs it outside the checkout, from the tarball and, with `--git`, also from a git URL. A sample program
 * is type-checked against its declarations. The program and a node run on the oldest supported Node, which
 * also installs them, and on this one; the program also runs on Bun and Deno. Prints one
 * line per step, and exits with the output of the first step that fails.
 */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import {
  copyFileSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { NODE_MIN } from '../src/common/runtime.ts';
import { InstalledCluster } from '../test/support/nodes/installed.ts';
import { send } from '../test/support/resp-client.ts';

const ROOT = join(import.meta.dirname, '..');
const TOOLS = join(ROOT, 'node_modules/.bin');
const QUIETLY = ['--no-audit', '--no-fund', '--prefer-offline'];
const START_MS_MAX = 30_000;
const INSTALLED_MB_MAX = 50;

/** Files that a package may hold. */
const EXPECTED =
  /^(?:package\.json|README\.md|CHANGELOG\.md|ARCHITECTURE\.md|CONTRIBUTING\.md|SECURITY\.md|LICENSE|deploy\/[a-z]+\/[a-z-]+\.(?:ya?ml|json|service|conf|cfg|env|sh)|deploy\/celery\/follow_master\.py|deploy\/helm\/kvorum\/.*\.(?:yaml|json|tpl|txt)|docs\/(?:README|(?:[a-z]+\/)?[a-z-]+)\.(?:md|svg)|examples\/[a-z-]+\.ts|dist\/[a-z-]+\/.*\.(?:c?js|js\.map|d\.c?ts)|dist\/packages\/swagger-ui\/static\/.*)$/;

const REQUIRED = [
  'docs/operations/console.png',
  'dist/server/console/files.json',
  'dist/THIRD-PARTY-LICENSES.txt',
  'dist/sbom.cdx.json',
  // `kvorum/testing` starts these by their paths.
  'dist/cli/dev/supervisor/main.js',
  'dist/cli/dev/supervisor/preload.js',
  // The manual links to it for the edge cases that differ from Redis.
  'test/differential/README.md',
];

/** HTTP paths to request from a node, each with a text that its response must contain. */
const PAGES = {
  '/console/app.js': 'v1/console/',
  '/v1/openapi.json': '"openapi"',
  '/docs': 'kvorum HTTP API',
  '/docs/static/swagger-ui.css': 'swagger-ui',
  '/v1/kv?limit=x': '"status":400',
};

interface Manifest {
  readonly version: string;
  readonly devDependencies: Readonly<Record<string, string>>;
}

const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as Manifest;
const directory = mkdtempSync(join(tmpdir(), 'kvorum-package-'));
const started = performance.now();

const [PACKED, CLONED, RUNTIMES] = [project('packed'), project('cloned'), project('runtimes')];
const OLDEST = join(RUNTIMES, 'node_modules/oldest/bin/node');
const INSTALLATIONS = { package: PACKED, ...(process.argv.includes('--git') && { git: CLONED }) };

function project(name: string): string {
  const path = join(directory, name);
  mkdirSync(path);
  writeFileSync(join(path, 'package.json'), '{ "private": true, "type": "module" }\n');
  return path;
}

/**
 * Returns an environment in which `node` is the given program, and telemetry and update checks are disabled.
 */
function environment(node: string): NodeJS.ProcessEnv {
  const others = (process.env['PATH'] ?? '').split(delimiter).filter((path) => path !== TOOLS);
  const PATH = [dirname(node), ...others].join(delimiter);
  return {
    ...process.env,
    PATH,
    DENO_NO_UPDATE_CHECK: '1',
    DENO_DIR: join(directory, 'deno'),
    DO_NOT_TRACK: '1',
  };
}

function run(command: string, args: readonly string[], cwd = PACKED, node = process.execPath): string {
  return execFileSync(command, args, {
    cwd,
    env: environment(node),
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'pipe'],
  });
}

async function step(what: string, work: () => string | Promise<string>): Promise<void> {
  const result = await work();
  const seconds = ((performance.now() - started) / 1000).toFixed(1);
  console.log(`package: ${what}${result === '' ? '' : `: ${result}`} (${seconds} s)`);
}

/** Packs the built files, without building again. */
function pack(): string {
  run('npm', ['pack', '--ignore-scripts', '--pack-destination', directory], ROOT);
  const tarball = readdirSync(directory).find((name) => name.endsWith('.tgz')) ?? '';
  return join(directory, tarball);
}

function checkContents(tarball: string): string {
  const files = run('tar', ['-tzf', tarball])
    .trim()
    .split('\n')
    .map((file) => file.replace(/^package\//, ''));
  const strange = files.filter((file) => !EXPECTED.test(file) && !REQUIRED.includes(file));
  if (strange.length > 0) throw new Error(`unexpected files in the package: ${strange.join(', ')}`);
  const missing = REQUIRED.filter((file) => !files.includes(file));
  if (missing.length > 0) throw new Error(`missing in the package: ${missing.join(', ')}`);
  return `${files.length} files`;
}

/**
 * Installs the platform binaries that the packages `node`, `bun`, `deno` and `esbuild` wrap. These need no
 * install scripts.
 */
function installRuntimes(): string {
  const { platform, arch } = process;
  const node = `node${platform === 'darwin' && arch === 'arm64' ? '-bin' : ''}-${platform}-${arch}`;
  const packages = [
    `oldest@npm:${node}@${NODE_MIN}.0`,
    `too-old@npm:${node}@18.20.8`,
    `bun@npm:@oven/bun-${platform}-${arch === 'arm64' ? 'aarch64' : arch}@1.5.0`,
    `deno@npm:@deno/${platform}-${arch}${platform === 'linux' ? '-glibc' : ''}@2.9.10`,
    `esbuild@npm:@esbuild/${platform}-${arch}@0.28.2`,
  ];
  run('npm', ['install', ...QUIETLY, '--ignore-scripts', '--no-bin-links', ...packages], RUNTIMES);
  return '';
}

/**
 * Installs from a git URL: npm clones the sources, installs their dev dependencies, runs only `prepare`, and
 * packs the result.
 */
function installFromGit(): string {
  const repository = join(directory, 'repository');
  for (const name of [
    '.gitignore',
    'package.json',
    'package-lock.json',
    'tsconfig.json',
    'tsconfig.build.json',
    'scripts/build',
    'src',
  ])
    cpSync(join(ROOT, name), join(repository, name), { recursive: true });
  const author = ['-c', 'user.name=test', '-c', 'user.email=test@localhost'];
  for (const args of [['init'], ['add', '.'], ['commit', '--no-gpg-sign', '-m', 'Sources']])
    run('git', [...author, ...args], repository);
  run('npm', ['install', ...QUIETLY, `git+file://${repository}`], CLONED, OLDEST);
  return '';
}

/** Fails if a dependency requires a newer Node, or the installation takes too much disk space. */
function install(tarball: string): string {
  run('npm', ['install', ...QUIETLY, '--ignore-scripts', '--engine-strict', tarball], PACKED, OLDEST);
  const megabytes = (Number.parseInt(run('du', ['-sk', 'node_modules']), 10) * 1024) / 1e6;
  const packages = run('npm', ['ls', '--all', '--parseable']).trim().split('\n').length - 1;
  const size = `${megabytes.toFixed(1)} MB in ${packages} packages`;
  if (megabytes > INSTALLED_MB_MAX) throw new Error(`${size}; the limit is ${INSTALLED_MB_MAX} MB`);
  return size;
}

/** An application's declaration files can name these inferred types only if the package exports them. */
const INFERRED_EXPORTS = `
  import type { View } from 'kvorum';
  import type { View as ClientView } from 'kvorum/client';
  export const local = (v: View<string>) => [v.list(''), v.hash(''), v.memberSet(''), v.sortedSet(''), v.counter('')];
  export const remote = (v: ClientView<string>) => [v.list(''), v.hash(''), v.memberSet(''), v.sortedSet(''), v.counter('')];`;

function compileProgram(): string {
  const types = `@types/node@${manifest.devDependencies['@types/node']}`;
  run('npm', ['install', ...QUIETLY, '--ignore-scripts', types]);
  for (const file of ['program.ts', 'testing.ts'])
    copyFileSync(join(ROOT, 'test/support/package', file), join(PACKED, file));
  writeFileSync(join(PACKED, 'inferred.ts'), INFERRED_EXPORTS);
  // Without `skipLibCheck`, the package's own declarations are checked, too.
  const compilerOptions = {
    module: 'nodenext',
    target: 'es2023',
    strict: true,
    skipLibCheck: false,
    declaration: true,
  };
  writeFileSync(
    join(PACKED, 'tsconfig.json'),
    JSON.stringify({ compilerOptions, files: ['program.ts', 'testing.ts', 'inferred.ts'] }),
  );
  run(join(TOOLS, 'tsc'), ['-p', PACKED]);
  for (const file of ['program.js', 'testing.js']) copyFileSync(join(PACKED, file), join(CLONED, file));
  return '';
}

function runProgram(runtime: string, args: readonly string[], cwd = PACKED): string {
  rmSync(join(cwd, 'library'), { recursive: true, force: true });
  return expectOutput(run(runtime, [...args, 'program.js'], cwd), 'done');
}

function expectOutput(output: string, expected: string): string {
  if (!output.includes(expected)) throw new Error(`expected "${expected}", got: ${output}`);
  return '';
}

/**
 * Checks for a clear message from each entry point on a Node that is too old, and from a browser bundle.
 */
function checkUnsupportedRuntimes(): string {
  writeFileSync(
    join(PACKED, 'try.js'),
    "import('kvorum').then(({ open }) => open()).catch(({ message }) => console.log(message));",
  );
  const tooOld = join(RUNTIMES, 'node_modules/too-old/bin/node');
  for (const name of ['kvorum', 'kvorum/keyv', 'kvorum/client']) {
    const source = `import('${name}').then(({ connect }) => connect('http://127.0.0.1:1')).catch(({ message }) => console.log(message))`;
    expectOutput(run(tooOld, ['-e', source]), `needs Node ${NODE_MIN}`);
  }
  const start =
    "import('kvorum/testing').then((it) => it.startServer()).catch(({ message }) => console.log(message))";
  expectOutput(run(tooOld, ['-e', start]), `needs Node ${NODE_MIN}`);
  run(join(TOOLS, 'rolldown'), ['try.js', '--platform', 'browser', '--dir', 'bundle']);
  return expectOutput(run(process.execPath, ['bundle/try.js']), 'this bundle is for browsers');
}

/** Bundles an application with esbuild, and runs it where no package is installed. */
function runBundled(file: string, flags: readonly string[]): string {
  copyFileSync(join(ROOT, 'test/support/package/bundled.ts'), join(PACKED, 'bundled.ts'));
  writeFileSync(
    join(PACKED, 'application.js'),
    "import { useKvorum } from './bundled.ts'; useKvorum(process.argv[2]).then(console.log);",
  );
  const target = project(`bundle-${file}`);
  const args = ['application.js', '--bundle', '--platform=node', `--outfile=${join(target, file)}`, ...flags];
  run(join(RUNTIMES, 'node_modules/esbuild/bin/esbuild'), args);
  return expectOutput(run(OLDEST, [file, join(target, 'store')], target), 'done');
}

function checkVersion(): string {
  const version = run('npx', ['--no-install', 'kvorum', '--version']).trim();
  if (version !== manifest.version)
    throw new Error(`kvorum --version prints ${version}, not ${manifest.version}`);
  return version;
}

/** Starts a node of the package, and uses each part that is loaded on demand. */
async function serve(runtime: string, cwd: string): Promise<string> {
  // Request both ports concurrently, or the operating system may return the same port twice.
  const [port, httpPort] = await Promise.all([freePort(), freePort()]);
  const kvorum = join(cwd, 'node_modules/.bin/kvorum');
  const ports = ['--port', String(port), '--http-port', String(httpPort)];
  const args = ['serve', ...ports, '--data-dir', 'node'];
  const node = spawn(kvorum, args, {
    cwd,
    env: environment(runtime),
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  try {
    await ready(httpPort, node);
    for (const [path, text] of Object.entries(PAGES))
      expectOutput(await (await fetch(`http://127.0.0.1:${httpPort}${path}`)).text(), text);
    const cli = (...words: string[]): string => run(kvorum, words, cwd, runtime);
    const repl = (...words: string[]): string => cli('repl', `127.0.0.1:${port}`, ...words);
    expectOutput(repl('EVAL', "return redis.call('SET', KEYS[1], ARGV[1])", '1', 'key', 'value'), 'OK');
    expectOutput(repl('JSON.SET', 'document', '$', '["abc"]'), 'OK');
    expectOutput(repl('JSON.GET', 'document', '$[?(@ =~ "a.c")]'), 'abc');
    writeFileSync(join(cwd, 'keys.csv'), 'key,value\nrow,imported\n');
    cli('import', 'keys.csv', '--to', `127.0.0.1:${port}`);
    expectOutput(repl('GET', 'row'), 'imported');
    expectOutput(cli('status', '--url', `http://127.0.0.1:${httpPort}`), 'leader');
    return '';
  } finally {
    node.kill();
    if (node.exitCode === null) await once(node, 'exit');
  }
}

/** A node reads its TLS sockets through internals of Node, which may differ between versions. */
async function serveWithTls(runtime: string): Promise<string> {
  const cluster = new InstalledCluster([], join(PACKED, 'node_modules/kvorum/dist/cli/main.js'));
  cluster.runtime = runtime;
  await cluster.bootstrap();
  try {
    const value = randomBytes(1e6).toString('hex');
    const [, read] = await send(await cluster.follower(), ['SET', 'key', value], ['GET', 'key']);
    if (read !== value) throw new Error('a follower did not return a long value unchanged');
    return run(runtime, ['--version']).trim();
  } finally {
    await cluster.stop();
  }
}

async function ready(httpPort: number, node: ChildProcess): Promise<void> {
  const deadline = performance.now() + START_MS_MAX;
  while (performance.now() < deadline && node.exitCode === null) {
    const response = await fetch(`http://127.0.0.1:${httpPort}/health`).catch(() => null);
    if (response?.ok === true) return;
    await sleep(100);
  }
  throw new Error(`the node did not become ready within ${START_MS_MAX} ms (exit code ${node.exitCode})`);
}

async function freePort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  await new Promise(setImmediate);
  const address = server.address();
  server.close();
  if (address === null || typeof address === 'string') throw new Error('no free port');
  return address.port;
}

try {
  const tarball = pack();
  await step('contains the expected files', () => checkContents(tarball));
  await step('publint', () => run(join(TOOLS, 'publint'), ['--strict', tarball]) && '');
  // Includes the resolution of `module: commonjs`, which ignores `exports`.
  const types = ['--no-definitely-typed'];
  await step('arethetypeswrong', () => run(join(TOOLS, 'attw'), [tarball, ...types]) && '');
  await step('other runtimes', installRuntimes);
  await step('installs from the package', () => install(tarball));
  if ('git' in INSTALLATIONS) await step('installs from a git URL', installFromGit);
  await step('a program type-checks', compileProgram);
  await step('npx kvorum --version', checkVersion);
  for (const node of [OLDEST, process.execPath])
    for (const [from, cwd] of Object.entries(INSTALLATIONS)) {
      const where = `Node ${run(node, ['--version']).trim()}, from ${from}`;
      await step(`${where}: the program runs`, () => runProgram(node, [], cwd));
      await step(`${where}: a node serves`, () => serve(node, cwd));
      await step(`${where}: kvorum/testing starts nodes`, () =>
        expectOutput(run(node, ['testing.js'], cwd), 'done'),
      );
    }
  for (const node of [OLDEST, process.execPath])
    await step('a cluster with TLS serves', () => serveWithTls(node));
  await step('an older Node and a browser bundle fail with a clear message', checkUnsupportedRuntimes);
  await step('esbuild bundles it as CommonJS', () => runBundled('main.cjs', []));
  await step('esbuild bundles it as a minified ES module', () =>
    runBundled('main.mjs', ['--format=esm', '--minify']),
  );
  await step('Bun: the program runs', () =>
    runProgram(join(RUNTIMES, 'node_modules/bun/bin/bun'), ['--no-install']),
  );
  await step('Deno: the program runs', () =>
    runProgram(join(RUNTIMES, 'node_modules/deno/deno'), ['run', '-A', '--cached-only']),
  );
} catch (error) {
  const { stdout = '', stderr = '' } = error as { stdout?: string; stderr?: string };
  console.error(`${stdout}${stderr}${String(error)}`);
  process.exitCode = 1;
} finally {
  rmSync(directory, { recursive: true, force: true });
}
