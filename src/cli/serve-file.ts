/** What `kvorum serve` checks and reports about its configuration file before the node starts. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { Declarations } from '../server/cluster/declarations.ts';
import { catalogue } from '../server/commands/table.ts';
import type { ConfigFile } from '../server/config-file.ts';
import { ConfigError } from '../server/config-values.ts';
import type { Config } from '../server/config.ts';
import { IDENTITY_FILE } from '../wal/identity.ts';

/** The directives that name Redis's data, with their defaults. */
const REDIS_FILES = {
  dbfilename: 'dump.rdb',
  appenddirname: 'appendonlydir',
  appendfilename: 'appendonly.aof',
};

/** Throws a {@link ConfigError} if the node must not start with the file. */
export function acceptFile(
  file: ConfigFile,
  config: Config,
  log: Pick<Logger, 'info' | 'warn'>,
): Declarations {
  const declarations = new Declarations(file, config.password, catalogue);
  rejectRedisData(file, config.dataDir);
  for (const warning of file.warnings) log.warn(warning);
  if (file.ignored.size > 0)
    log.info(
      `${file.path}: the node stays in the foreground, logs to standard output, and persists every write (fsync ${config.fsync}); these directives have no effect: ${[...file.ignored.keys()].sort().join(', ')}`,
    );
  return declarations;
}

/** Redis would load its files, whereas a new node would serve an empty database in its place. */
function rejectRedisData({ values, ignored }: ConfigFile, directory: string): void {
  const given = values.get('data-dir');
  if (given?.text !== directory || existsSync(join(directory, IDENTITY_FILE))) return;
  for (const [directive, usual] of Object.entries(REDIS_FILES)) {
    const path = join(directory, ignored.get(directive) || usual);
    if (existsSync(path))
      throw new ConfigError(
        `${given.from} has data of Redis, which a node does not load; choose another directory, start the node, and run kvorum import ${path}`,
      );
  }
}
