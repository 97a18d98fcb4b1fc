/** Warnings about a configuration file that does not have the effect that its author would expect. */
import { hash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { utf8Of } from '../../formats/text.ts';
import { ALIVE_MAX, packedBeyondHeap } from '../../memory/data-limit.ts';
import { heapBytes } from '../../memory/heap.ts';
import { EMPTY_NODE_BYTES } from '../../memory/minimum.ts';
import { isLoopback } from '../addresses.ts';
import { type Config, type Setting, SETTINGS, variableOf } from './config.ts';
import type { ConfigFile, FileValue } from './file.ts';
import { imageDefault, namedDirectory, unconfirmedAddresses } from './image-defaults.ts';
import { overrideOf } from './read.ts';
import { InvalidValue } from './values.ts';

/** Call in the node's own process, because its flags, variables and heap size matter. */
export function fileWarnings(file: ConfigFile, config: Config): string[] {
  return [
    ...file.warnings,
    ...overriddenLines(file, config),
    ...unusedDirectory(file, config),
    ...unusedAddresses(file, config),
    ...otherDefaults(file, config),
    ...excessiveMaxmemory(file),
    ...unusedPassword(file, config),
  ];
}

function* overriddenLines({ values }: ConfigFile, config: Config): Generator<string> {
  for (const name of Object.keys(SETTINGS) as (keyof Config)[]) {
    const setting: Setting<unknown> = SETTINGS[name];
    const line = values.get(setting.flag);
    const source = overrideOf(setting);
    if (line !== undefined && source !== null && !hasValue(line, setting, config[name]))
      yield `${line.from} has no effect, because ${source} overrides it; keep only one of them`;
  }
}

function hasValue({ text, isSecretFile }: FileValue, { read }: Setting<unknown>, value: unknown): boolean {
  try {
    // A secret's file is not opened, because it may be a pipe.
    return !isSecretFile && isDeepStrictEqual(read(text), value);
  } catch (error) {
    if (error instanceof InvalidValue) return false;
    throw error;
  }
}

function* unusedAddresses(file: ConfigFile, { dataDir }: Config): Generator<string> {
  for (const setting of unconfirmedAddresses(file, dataDir, process.env)) {
    const line = file.values.get(setting.flag);
    if (line !== undefined && overrideOf(setting) === null)
      yield `${line.from} has no effect, as in images up to 0.7.0, because clients may expect this node at ${imageDefault(setting, process.env)?.text}; remove the line, or confirm it by starting once with ${variableOf(setting)}=${line.text}`;
  }
}

function* unusedDirectory({ values }: ConfigFile, { dataDir }: Config): Generator<string> {
  const line = values.get(SETTINGS.dataDir.flag);
  const volume = imageDefault(SETTINGS.dataDir, process.env);
  if (line === undefined || volume === null || overrideOf(SETTINGS.dataDir) !== null) return;
  const named = namedDirectory(line, volume.text);
  if (named !== dataDir)
    yield `${line.from} has no effect, because this node already has its data in ${dataDir}; keep that volume and remove the line, or stop the node and move its files to ${named}`;
}

function* otherDefaults(file: ConfigFile, { host, port, tlsPort }: Config): Generator<string> {
  if (!file.isForRedis) return;
  const isUnset = (setting: Setting<unknown>): boolean =>
    !file.values.has(setting.flag) && overrideOf(setting) === null;
  if (isUnset(SETTINGS.port) && tlsPort === null)
    yield `${file.path}: Redis would listen on port 6379, but this node uses ${port}; add a port line`;
  if (isUnset(SETTINGS.host) && isLoopback(host))
    yield `${file.path}: Redis would listen on all addresses, but this node only on ${host}; add a bind line`;
}

function* excessiveMaxmemory({ settings }: ConfigFile): Generator<string> {
  const line = settings.get('maxmemory');
  const capacity = heapBytes() * ALIVE_MAX;
  const limit = capacity - EMPTY_NODE_BYTES;
  if (line === undefined || Number(line.value) <= limit) return;
  const mib = (bytes: number): string => `${Math.floor(bytes / 2 ** 20)} MiB`;
  const extra = packedBeyondHeap(Infinity, capacity);
  const packed = extra > 0 ? ` (${mib(limit + extra)} with only small values)` : '';
  yield `${line.location}: maxmemory is more than this node's limit of about ${mib(limit)}${packed}, and the lower one applies; raise memory, or lower maxmemory`;
}

function* unusedPassword({ users }: ConfigFile, { password }: Config): Generator<string> {
  const user = users.get('default');
  if (user === undefined || password === null) return;
  if (!user.rules.some((rule) => rule === `>${utf8Of(password)}` || rule === `#${hash('sha256', password)}`))
    yield `${user.location}: this line sets the passwords of default, and the node's own password is not among them; add it, or clients cannot use it`;
}
