import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { temporaryDirectory } from '../../../test/support/temporary.ts';
import { readOne } from '../../server/read-config.ts';
import { Login } from './login.ts';
import type { ClusterUrl } from './urls.ts';

function read(content: string, user: string): { passwordFile: string; password: string | null } {
  const passwordFile = join(temporaryDirectory(), 'password');
  writeFileSync(passwordFile, content);
  return { passwordFile, password: new Login({ passwordFile, user }, {} as ClusterUrl).password };
}

test.each(['sesame \n', '\tsesame\r\n', '\ufeff\nsesame\n \n'])(
  'the file %j of a node logs in',
  (content) => {
    const { passwordFile, password } = read(content, 'default');
    expect(password).toBe(readOne('password', undefined, { KVORUM_PASSWORD_FILE: passwordFile }));
  },
);

test('the password of another user keeps its spaces', () => {
  expect(read(' open sesame \r\n', 'shop').password).toBe(' open sesame ');
});
