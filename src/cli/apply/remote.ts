/**
 * Runs scripts as root on a machine, through the system's `ssh`. The scripts are constants: names and paths
 * are their arguments, and files travel through standard input and output, so no secret is in a command line.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { buffer, text } from 'node:stream/consumers';
import { CommandError } from '../../common/command-error.ts';
import { normalizedText } from '../../formats/text.ts';
import type { NodeFiles } from '../init/generate.ts';
import { INSTALLED_FILES, shellWord } from '../init/templates.ts';

const SSH_OPTIONS = ['-T', '-o', 'ConnectTimeout=10', '-o', 'ServerAliveInterval=10'];
const SSH_FAILURE = 255;
const AS_ROOT = '[ "$(id -u)" = 0 ] || set -- sudo -n -- "$@"; exec "$@"';
/** A login script may print something before this line. */
const OUTPUT_START = 'kvorum-output';
/** The lock also waits for the last step of an interrupted run. */
const PROLOGUE = [
  'PATH=/usr/local/bin:$PATH; umask 077; cd /',
  `echo ${OUTPUT_START}`,
  'exec 8>/run/kvorum-apply.lock',
  'flock -w 120 8 || { echo "another run is still active; wait, or end it: fuser -k /run/kvorum-apply.lock" >&2; exit 1; }',
];

/** Prints a line with the name and the content in base64 for each file that exists. */
const READ = [
  'for path; do [ ! -f "$path" ] || echo "${path##*/} $(base64 -w 0 <"$path")"; done',
  'echo "service $(systemctl show kvorum -p SubState -p StatusText | base64 -w 0)"',
  'echo "program $(readlink -e "$(command -v kvorum)" | base64 -w 0)"',
];

/** Reads lines like those of {@link READ} up to the line `end`, and then the archive, if any. */
const INSTALL = [
  'folder=/run/kvorum-apply archive=/opt/kvorum-upload.tar.gz',
  'trap "rm -rf $folder $archive" EXIT; trap "exit 1" HUP INT PIPE TERM',
  'rm -rf $folder; mkdir $folder',
  'while read -r name content || exit 1; [ "$name" != end ]; do printf %s "$content" | base64 -d >"$folder/$name"; done',
  'mkdir -p -m 755 /opt; cat >$archive; [ ! -s $archive ] || set -- "$@" $archive',
  'sh $folder/install.sh "$@"',
];

export interface MachineState {
  readonly files: NodeFiles;
  /** The real path of `kvorum`; `null` if it is not installed. */
  readonly program: string | null;
  /** The owner of the data directory; `null` if it has no data. */
  readonly identity: { readonly clusterId: string; readonly nodeId: string } | null;
  readonly isRunning: boolean;
  /** Whether the node reports to systemd that it is ready. */
  readonly isServing: boolean;
}

/** What `install.sh` has done, or would do. */
export interface InstallReport {
  /** The full name of the release that was passed. */
  readonly release: string | null;
  readonly changed: readonly string[];
  readonly edited: readonly string[];
  readonly restarts: boolean;
}

export class Unreachable extends CommandError {}

/** Returns the output of the script, whose statements stop at the first failure. */
export async function runAsRoot(
  host: string,
  script: readonly string[],
  args: readonly string[] = [],
  input: readonly Buffer[] = [],
): Promise<Buffer> {
  const words = ['sh', '-c', AS_ROOT, 'sh', 'sh', '-ec', [...PROLOGUE, ...script].join('; '), 'sh', ...args];
  const ssh = spawn('ssh', [...SSH_OPTIONS, '--', host, words.map(shellWord).join(' ')]);
  // The exit code reports why the input was not read.
  ssh.stdin.on('error', () => {}).end(Buffer.concat(input));
  const [output, errors] = await Promise.all([
    buffer(ssh.stdout),
    text(ssh.stderr),
    once(ssh, 'close'),
  ]).catch((error: Error) => {
    throw new CommandError(`ssh can't be started (${error.message}); install the client of OpenSSH`);
  });
  const start = output.indexOf(`${OUTPUT_START}\n`);
  if (ssh.exitCode === 0 && start >= 0) return output.subarray(start + OUTPUT_START.length + 1);
  const problem = `${host}: ${errors.replaceAll('\r', '').trim() || 'the command has failed'}`;
  if (ssh.exitCode === SSH_FAILURE) throw new Unreachable(problem);
  throw new CommandError(
    start >= 0 ? problem : `${problem}; log in as root, or allow sudo without a password or a terminal`,
  );
}

export async function readInstalledFiles(host: string): Promise<NodeFiles> {
  return (await readState(host, null)).files;
}

export async function readState(host: string, dataDir: string | null): Promise<MachineState> {
  const paths = INSTALLED_FILES.map(
    (name) => `/etc/${name.endsWith('.service') ? 'systemd/system' : 'kvorum'}/${name}`,
  );
  const output = await runAsRoot(host, READ, dataDir === null ? paths : [...paths, `${dataDir}/identity`]);
  const lines = output
    .toString()
    .split('\n')
    .map((line) => line.split(' '));
  const found = new Map(lines.map(([name = '', content = '']) => [name, Buffer.from(content, 'base64')]));
  const textOf = (name: string): string => found.get(name)?.toString() ?? '';
  const field = (name: string): string =>
    new RegExp(`"${name}":"(.*?)"`).exec(textOf('identity'))?.[1] ?? 'unknown';
  const isRunning = /^SubState=(?:running|start)$/m.test(textOf('service'));
  const files = [...found].filter(([name]) => INSTALLED_FILES.includes(name));
  return {
    files: Object.fromEntries(files.map(([name, bytes]) => [name, normalizedText(bytes)])),
    program: textOf('program').trim() || null,
    identity: found.has('identity') ? { clusterId: field('clusterId'), nodeId: field('nodeId') } : null,
    isRunning,
    isServing: isRunning && /^StatusText=serving$/m.test(textOf('service')),
  };
}

/** Runs the `install.sh` among the files. */
export async function install(
  host: string,
  files: NodeFiles,
  args: readonly string[],
  archive: Buffer | null = null,
): Promise<InstallReport> {
  const lines = Object.entries(files).map(([name, content = '']) => `${name} ${btoa(content)}\n`);
  const input = [Buffer.from(`${lines.join('')}end\n`), ...(archive === null ? [] : [archive])];
  const output = (await runAsRoot(host, INSTALL, args, input)).toString();
  const listed = (label: string): string[] => output.match(new RegExp(`(?<=^${label}: )\\S+`, 'gm')) ?? [];
  return {
    release: listed('Release')[0] ?? null,
    changed: listed('Changed'),
    edited: listed('Edited'),
    restarts: listed('Restart').length > 0,
  };
}
