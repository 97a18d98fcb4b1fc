/**
 * Redis would load the files in its directory, whereas a new node would serve an empty database in its place.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { ConfigFile } from '../server/config/file.ts';
import { hasNode } from '../server/config/node-directory.ts';
import { ConfigError } from '../server/config/values.ts';

/** The directives that name Redis's data, with their defaults. */
const REDIS_FILES = {
  dbfilename: 'dump.rdb',
  appenddirname: 'appendonlydir',
  appendfilename: 'appendonly.aof',
};

/** Throws a {@link ConfigError} if the directory has the data of Redis, and not that of a node. */
export function rejectRedisData(directory: string, file: ConfigFile | undefined): void {
  if (hasNode(directory)) return;
  const line = file?.values.get('data-dir');
  const subject = line?.text === directory ? line.from : `--data-dir: ${directory}`;
  const path = redisDataIn(directory, file);
  if (path !== undefined)
    throw new ConfigError(
      `${subject} has data of Redis, which a node does not load; choose another directory, such as ${join(directory, 'kvorum')}, start the node, and run kvorum import ${path}`,
    );
}

/**
 * Without a `dir` line, Redis uses the working directory. This is no error, because the data may lie there to
 * be imported.
 */
export function* redisDataWarnings(directory: string, file: ConfigFile): Generator<string> {
  if (file.values.has('data-dir') || hasNode(directory)) return;
  const path = redisDataIn(process.cwd(), file);
  if (path !== undefined)
    yield `${file.path}: Redis would load the data in the working directory, but this node starts empty in ${directory}; run kvorum import ${path}`;
}

function redisDataIn(directory: string, file: ConfigFile | undefined): string | undefined {
  const paths = Object.entries(REDIS_FILES).map(([name, usual]) =>
    join(directory, file?.ignored.get(name) || usual),
  );
  // With `appendonly`, Redis ignores the snapshot, which may be older.
  if (file?.ignored.get('appendonly')?.toLowerCase() === 'yes') paths.push(...paths.splice(0, 1));
  return paths.find((path) => existsSync(path));
}
