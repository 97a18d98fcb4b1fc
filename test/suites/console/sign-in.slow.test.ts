/** Signing in over TLS, with a password or a client certificate. */
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { Cluster } from '../../support/nodes/cluster.ts';
import { folder } from '../../support/resources.ts';
import { AS_CA, AS_CLIENT, AS_NODE, flagsFor, issue, type Pair, saved } from '../system/tls/certificates.ts';
import { resp } from '../system/tls/wire.ts';
import { click, go, newPage, signIn, waitForText } from './browser.ts';

const root = folder(afterAll);
let cluster: Cluster;
let ca: Pair;

beforeAll(async () => {
  ca = issue(root, null, 'ca', AS_CA);
  cluster = new Cluster([
    ...flagsFor(saved(root, { ca: ca.cert, ...issue(root, ca, 'node', AS_NODE) })),
    ...'--cluster-secret among-nodes --password secret --tls-cert-users'.split(' '),
  ]);
  cluster.ca = ca.cert;
  await cluster.bootstrap(1);
  await administer('ACL SETUSER ann on ~ann:* +@all', 'MSET ann:1 hers bob:1 his');
});

afterAll(() => cluster.stop());

async function administer(...lines: string[]): Promise<void> {
  await resp(cluster.nodes[0]!.port, { ca: ca.cert }, 'AUTH secret', ...lines);
}

async function open(certificate?: Pair): Promise<Page> {
  const origin = `https://127.0.0.1:${cluster.nodes[0]!.httpPort}`;
  const clientCertificates = certificate
    ? [{ origin, cert: Buffer.from(certificate.cert), key: Buffer.from(certificate.key) }]
    : [];
  // The browser does not know the CA of the test.
  const page = await newPage({ ignoreHTTPSErrors: true, clientCertificates });
  await page.goto(origin);
  return page;
}

test('a password signs in over TLS', async () => {
  const page = await open();
  await signIn(page, 'default', 'wrong');
  await waitForText(page, 'Wrong user or password');
  await signIn(page, 'default', 'secret');
  await waitForText(page, 'Healthy');
  await click(page, 'Sign out');
  await page.getByLabel('Password').waitFor();
  expect(await page.getByRole('main').innerText()).not.toContain('signed out');
});

test('a certificate signs in as its user, and a password takes precedence', async () => {
  const page = await open(issue(root, ca, 'ann', AS_CLIENT));
  await waitForText(page, 'ann on n1');
  await go(page, 'Keys');
  await waitForText(page, 'ann:');
  expect(await page.content()).not.toContain('bob:');
  await click(page, 'Change user');
  await signIn(page, 'default', 'secret');
  await waitForText(page, 'bob:');
  await click(page, 'Sign out');
  await waitForText(page, 'ann on n1');
});

test('a certificate of another CA or of an unknown user leads to the sign-in', async () => {
  for (const certificate of [issue(root, null, 'ann', AS_CLIENT), issue(root, ca, 'nobody', AS_CLIENT)])
    await (await open(certificate)).getByLabel('Password').waitFor();
});

test.each([
  ['no certificate', false],
  ['the certificate of another user', true],
])('a changed password leads to the sign-in with a reason, with %s', async (_, hasCertificate) => {
  await administer('ACL SETUSER bob reset on >old ~* +@all');
  const page = await open(hasCertificate ? issue(root, ca, 'ann', AS_CLIENT) : undefined);
  if (hasCertificate) await click(page, 'Change user');
  await signIn(page, 'bob', 'old');
  await waitForText(page, 'bob on n1');
  await administer('ACL SETUSER bob resetpass >new');
  await waitForText(page, 'You were signed out, because your password was changed');
  await signIn(page, 'bob', 'new');
  await waitForText(page, 'bob on n1');
});
