/** `rclone serve s3` on loopback, which checks signatures. */
import { spawnSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { onTestFinished, vi } from 'vitest';
import { freePort } from './ports.ts';
import { Program } from './processes.ts';
import { folder, stopAfterTest } from './resources.ts';
import { present } from './tools.ts';
import { until } from './wait.ts';

export const HAS_S3_SERVER: boolean = present(
  'rclone with "serve s3"',
  String(spawnSync('rclone', ['serve', 's3', '--help']).stdout).includes('--auth-key'),
);

/**
 * Prepares an S3 server with the bucket `bucket`, and points the AWS environment variables at it. `start`
 * resolves to the running server.
 */
export async function s3(): Promise<{ bucket: string; start: () => Promise<Program> }> {
  const root = folder();
  mkdirSync(join(root, 'bucket'));
  const url = `http://127.0.0.1:${await freePort()}`;
  const variables = {
    AWS_ENDPOINT_URL_S3: url,
    AWS_ACCESS_KEY_ID: 'key',
    AWS_SECRET_ACCESS_KEY: 'secret',
    AWS_SESSION_TOKEN: '',
    AWS_REGION: 'us-east-1',
  };
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
  onTestFinished(() => void vi.unstubAllEnvs());
  const start = async (): Promise<Program> => {
    const flags = ['--addr', new URL(url).host, '--auth-key', 'key,secret', '--config', ''];
    const server = stopAfterTest(new Program('rclone', ['serve', 's3', root, ...flags]));
    await until('the S3 server', async () => (await fetch(url).catch(() => null)) !== null);
    return server;
  };
  return { bucket: join(root, 'bucket'), start };
}
