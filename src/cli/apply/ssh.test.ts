import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { temporaryDirectory } from '../../../test/support/temporary.ts';
import { loginError, SshConnection } from './ssh.ts';

test.each([
  [255, 'ssh: connect to host a port 22: No route to host', "can't reach"],
  [255, 'channel 0: open failed: connect failed: Connection refused', "can't reach"],
  [255, 'ann@jump: Permission denied (publickey).\nConnection closed by UNKNOWN', "can't log in"],
  [255, 'Host key verification failed.', "can't log in"],
  [1, 'sudo: a password is required', 'allow sudo'],
  [75, '', 'another run'],
])('the exit code %i with %j is reported as "%s"', (code, messages, problem) => {
  expect(loginError('a', code, messages).message).toContain(problem);
});

/** A tunnel prints its arguments. */
const SSH = `#!/bin/sh
case $* in
  *' -G '*) echo 'controlpath /sockets/hash with proxy' ;;
  *' -W '*) echo "$(printf '%s,' "$@")"; cat ;;
  *) echo kvorum-session; cat ;;
esac
`;

test('a tunnel names the configured socket, whose path may depend on the proxy', async () => {
  const directory = temporaryDirectory();
  writeFileSync(join(directory, 'ssh'), SSH, { mode: 0o755 });
  vi.stubEnv('PATH', `${directory}:${process.env['PATH']}`);
  onTestFinished(() => void vi.unstubAllEnvs());
  await using ssh = await SshConnection.open('a');
  expect(String(await once(ssh.tunnel('a', '7380'), 'data'))).toContain('-S,/sockets/hash with proxy,');
});
