/** Nchan stores and publishes messages with scripts, and connects to the replicas that `INFO` lists. */
import { chmodSync, existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished } from 'vitest';
import { freePort } from '../../support/ports.ts';
import { folder } from '../../support/resources.ts';
import { present } from '../../support/tools.ts';
import { expectEach, type Server, testProgram } from './scenario.ts';
import { http, startService, untilServing } from './services.ts';

const MODULE = '/usr/lib/nginx/modules/ngx_nchan_module.so';

async function startNginx(server: Server): Promise<number> {
  const [port, directory] = [await freePort(), folder()];
  const config = `
    load_module ${MODULE};
    daemon off;
    pid nginx.pid;
    error_log stderr notice;
    events {}
    http {
      access_log off;
      upstream store {
        nchan_redis_server rediss://127.0.0.1:${server.port};
        nchan_redis_password ${server.credentials.password};
        nchan_redis_ssl on;
        nchan_redis_ssl_trusted_certificate ${join(directory, 'ca.crt')};
      }
      server {
        listen 127.0.0.1:${port};
        location ~ ^/(.+)$ {
          nchan_pubsub;
          nchan_channel_id $1;
          nchan_redis_pass store;
          nchan_message_buffer_length 100000;
        }
      }
    }`;
  writeFileSync(join(directory, 'nginx.conf'), config);
  // The workers run as nobody.
  writeFileSync(join(directory, 'ca.crt'), server.credentials.ca);
  chmodSync(directory, 0o755);
  const nginx = startService('nginx', ['-p', directory, '-c', 'nginx.conf', '-e', 'stderr']);
  await untilServing(nginx, () => http(port, '/probe', { method: 'POST', body: 'probe' }));
  return port;
}

/** Long-polls from the oldest message on. The returned function gives the messages so far. */
function subscribe(port: number): () => string {
  const end = new AbortController();
  let [messages, headers] = ['', {}];
  const poll = async (): Promise<void> => {
    const response = await fetch(`http://127.0.0.1:${port}/news`, { headers, signal: end.signal });
    const body = await response.text();
    if (!response.ok) throw new Error(body);
    messages += `${body}\n`;
    headers = {
      'if-modified-since': response.headers.get('last-modified'),
      'if-none-match': response.headers.get('etag'),
    };
  };
  onTestFinished(() => end.abort());
  void (async () => {
    while (!end.signal.aborted) await poll().catch(() => sleep(100));
  })();
  return () => messages;
}

testProgram('Nchan delivers every message', present('Nchan', existsSync(MODULE)), async (server) => {
  const publisher = await startNginx(server);
  const live = subscribe(await startNginx(server));
  return {
    submit: (task) => http(publisher, '/news', { method: 'POST', body: `${task}` }),
    async verify(tasks) {
      await expectEach(tasks, live);
      // A new nginx has no messages in its own memory.
      const stored = subscribe(await startNginx(server));
      await expectEach(tasks, stored);
      await expect.poll(stored).toBe(live());
    },
  };
});
