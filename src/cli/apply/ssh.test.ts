import { expect, test } from 'vitest';
import { loginError } from './ssh.ts';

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
