/** Rspamd's Bayes classifier. It has no TLS for Redis, so it uses the tunnel from the manual. */
import { createHash } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { startHaproxy } from '../../support/nodes/haproxy.ts';
import { freePort } from '../../support/ports.ts';
import { folder } from '../../support/resources.ts';
import { hasTool } from '../../support/tools.ts';
import { type Server, testProgram } from './scenario.ts';
import { http, startService, untilServing } from './services.ts';

const GUIDE = new URL('../../../docs/guides/replace-redis.md', import.meta.url);

async function startTunnel({ port, credentials }: Server): Promise<number> {
  const config = /^listen tunnel[^`]+/m
    .exec(readFileSync(GUIDE, 'utf8'))![0]
    .replace(':6379', `:${port}`)
    .replace('127.0.0.1:6378', ':6379')
    .replace('ca.crt', credentials.caFile);
  const tunnel = await startHaproxy({ nodes: [], root: folder() }, config);
  onTestFinished(() => tunnel[Symbol.asyncDispose]());
  return tunnel.port;
}

const kindOf = (task: number): string => (task % 2 === 0 ? 'spam' : 'ham');

/** No two mails share a word, so only a mail that was learned can be classified. */
function mailOf(task: number): RequestInit {
  const bytes = createHash('shake256', { outputLength: 160 }).update(`${task}`).digest();
  const text = String.fromCodePoint(...bytes.map((byte) => 97 + (byte % 26))).replaceAll(/.{8}/g, '$& ');
  return {
    method: 'POST',
    body: `Message-ID: <${task}@test>\r\nContent-Type: text/plain\r\n\r\n${text}\r\n`,
  };
}

testProgram('Rspamd classifies every mail that it has learned', hasTool('rspamd'), async (server) => {
  const [port, directory] = [await freePort(), folder()];
  // It loads no rules or plugins, so it has nothing to look up or to download.
  const config = `
    options {
      filters = "";
      url_tld = "$DBDIR/domains";
      tempdir = "$DBDIR";
      disable_hyperscan = true;
      disable_monitoring = true;
      dns { nameserver = ["127.0.0.1:${await freePort()}"]; }
    }
    logging { type = "console"; level = "warning"; }
    actions { reject = 15; }
    worker "controller" { bind_socket = "127.0.0.1:${port}"; secure_ip = "127.0.0.1"; count = 1; }
    redis {
      servers = "127.0.0.1:${await startTunnel(server)}";
      password = "${server.credentials.password}";
      timeout = 5s;
    }
    .include "$CONFDIR/statistic.conf"`;
  writeFileSync(join(directory, 'rspamd.conf'), config);
  // Compiling the real list of top-level domains is slow.
  writeFileSync(join(directory, 'domains'), 'test\n');
  const paths = ['DBDIR', 'RUNDIR', 'LOCAL_CONFDIR'].map((name) => `--var=${name}=${directory}`);
  // One mail is enough to learn its words.
  mkdirSync(join(directory, 'local.d'));
  writeFileSync(join(directory, 'local.d/classifier-bayes.conf'), 'min_learns = 1; min_token_hits = 1;\n');
  const rspamd = startService('rspamd', ['-f', '-i', '-c', join(directory, 'rspamd.conf'), ...paths]);
  await untilServing(rspamd, () => http(port, '/ping'));
  const classify = async (task: number): Promise<string | undefined> =>
    /BAYES_(SPAM|HAM)/.exec(await http(port, '/checkv2', mailOf(task)))?.[1]?.toLowerCase();
  const learn = (task: number): Promise<string> => http(port, `/learn${kindOf(task)}`, mailOf(task));
  // It classifies nothing before it knows both kinds.
  for (const task of [-1, -2]) await learn(task);
  return {
    // It also reports success after errors of Redis, so only a classification counts as an acknowledgement.
    async submit(task) {
      await learn(task);
      expect(await classify(task)).toBe(kindOf(task));
    },
    async verify(tasks) {
      for (const task of tasks) expect(await classify(task), `mail ${task}`).toBe(kindOf(task));
      expect(await classify(0), 'a mail that was not learned').toBeUndefined();
    },
  };
});
