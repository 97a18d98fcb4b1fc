/** A real Redis or Sentinel on a TCP port, which is stopped after the test. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePort } from './ports.ts';
import { Program } from './processes.ts';
import { folder, stopAfterTest } from './resources.ts';

export interface RedisProcess {
  readonly port: number;
  readonly url: string;
  program: Program;
  /** Kills it, and starts it with the same files. */
  restart(): Promise<void>;
}

interface Options {
  /** Lines of the configuration file. `PORT` stands for the port. */
  readonly config?: readonly string[];
  readonly program?: string;
  readonly port?: number;
  readonly isSentinel?: boolean;
}

const SERVER = ['save ""', 'repl-diskless-sync-delay 0', 'repl-backlog-size 64mb'];

export async function startRedis(options: Options = {}): Promise<RedisProcess> {
  const { config = [], program: path = 'redis-server', isSentinel = false } = options;
  const [port, directory] = [options.port ?? (await freePort()), folder()];
  const file = join(directory, 'redis.conf');
  const lines = ['port PORT', 'bind 127.0.0.1', `dir ${directory}`, ...(isSentinel ? [] : SERVER), ...config];
  writeFileSync(file, lines.join('\n').replaceAll('PORT', String(port)));
  const launch = async (): Promise<Program> => {
    const program = stopAfterTest(new Program(path, [file, ...(isSentinel ? ['--sentinel'] : [])]));
    await program.prints(isSentinel ? '+monitor' : 'Ready to accept');
    return program;
  };
  return {
    port,
    url: `redis://127.0.0.1:${port}`,
    program: await launch(),
    async restart(this: RedisProcess) {
      await this.program.stop();
      this.program = await launch();
    },
  };
}
