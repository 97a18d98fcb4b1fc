/** The filer of SeaweedFS, whose store `redis2` holds the directories and the metadata of each file. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { freePort } from '../../support/ports.ts';
import { run } from '../../support/processes.ts';
import { folder } from '../../support/resources.ts';
import { call } from '../../support/resp-client.ts';
import { hasTool } from '../../support/tools.ts';
import { testProgram } from './scenario.ts';
import { http, startService, untilServing } from './services.ts';

const SELF_SIGN = 'req -x509 -newkey ed25519 -nodes -subj /CN=filer -keyout filer.key -out filer.crt';

const contentOf = (task: number): string => `file ${task}\n`.repeat(100);

testProgram('SeaweedFS keeps every file', hasTool('weed'), async (server) => {
  const [port, master, cwd] = [await freePort(), await freePort(), folder()];
  // With TLS, it does not start without a client certificate, even if the server asks for none.
  await run('openssl', SELF_SIGN.split(' '), { cwd });
  const config = `
    [redis2]
    enabled = true
    address = "127.0.0.1:${server.port}"
    password = "${server.credentials.password}"
    enable_mtls = true
    ca_cert_path = "${server.credentials.caFile}"
    client_cert_path = "filer.crt"
    client_key_path = "filer.key"`;
  writeFileSync(join(cwd, 'filer.toml'), config);
  // A new master waits for 15 s before it creates a second volume.
  writeFileSync(join(cwd, 'master.toml'), '[master.volume_growth]\ncopy_1 = 1');
  const flags = ['-ip=127.0.0.1', '-dir=.', '-master.telemetry=false', '-master.peers=none'];
  flags.push(`-master.port=${master}`, '-filer', `-filer.port=${port}`, '-filer.localSocket=filer.sock');
  for (const name of ['master.port.grpc', 'volume.port', 'volume.port.grpc', 'filer.port.grpc'])
    flags.push(`-${name}=${await freePort()}`);
  const weed = startService('weed', ['-logtostderr', 'server', ...flags], { cwd });
  await untilServing(weed, () => http(master, '/dir/assign'));
  await untilServing(weed, () => http(port, '/probe', { method: 'PUT', body: 'probe' }));
  expect(await call(server, 'EXISTS', '/probe'), 'the filer uses the server').toBe(1);
  const list = async (path: string): Promise<string[]> => {
    const body = await http(port, `${path}?limit=100000`, { headers: { accept: 'application/json' } });
    const { Entries } = JSON.parse(body) as { Entries: { FullPath: string }[] | null };
    return (Entries ?? []).map(({ FullPath }) => FullPath);
  };
  return {
    async submit(task) {
      await http(port, `/uploads/${task}`, { method: 'PUT', body: contentOf(task) });
      await http(port, `/files/${task}?mv.from=/uploads/${task}`, { method: 'POST' });
    },
    async verify(tasks) {
      const [uploads, files] = [await list('/uploads/'), await list('/files/')];
      for (const task of tasks) {
        expect(uploads).not.toContain(`/uploads/${task}`);
        expect(files).toContain(`/files/${task}`);
        expect(await http(port, `/files/${task}`)).toBe(contentOf(task));
      }
    },
  };
});
