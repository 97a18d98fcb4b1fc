/**
 * Users in a cluster of real processes. They must be identical on all nodes and survive crashes and restarts,
 * and no plaintext password may be written to disk.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { connectTo, startProcessCluster } from '../../support/resources.ts';
import { ReplyError, type WireReply } from '../../support/resp-client.ts';
import { LONG_HEARTBEAT, type NodeProcess } from '../../support/nodes/cluster.ts';

const CONFIGURED = 'configured-password-of-default';
const PASSWORD = 'password-of-ann-0123456789';
const LATER = 'later-password-of-ann-9876543210';
const ADMIN = 'password-of-the-admin-abcdef';
/** Small, so that snapshots with users are taken. */
const SNAPSHOT_ENTRIES = 40;

/**
 * Returns a function that sends one command line and resolves to the reply, or to the text of an error. All
 * commands here are idempotent, so a command is retried if a leader change left its outcome unknown.
 */
async function clientOf(node: NodeProcess): Promise<(line: string) => Promise<WireReply>> {
  const client = await connectTo(node);
  return async (line) => {
    for (;;) {
      const [reply] = await client.send([line.split(' ')]);
      if (!(reply instanceof ReplyError)) return reply ?? null;
      if (!reply.text.startsWith('UNKNOWN ')) return reply.text;
    }
  };
}

/** Sends the same lines to each node, over one new connection per node. Returns the replies by node. */
async function onAll(nodes: readonly NodeProcess[], ...lines: string[]): Promise<WireReply[][]> {
  return Promise.all(
    nodes.map(async (node) => {
      const ask = await clientOf(node);
      const replies: WireReply[] = [];
      for (const line of lines) replies.push(await ask(line));
      return replies;
    }),
  );
}

function everywhere(nodes: readonly NodeProcess[], replies: readonly WireReply[]): WireReply[][] {
  return nodes.map(() => [...replies]);
}

/** Returns the files under the directory that contain any of the strings. */
function filesWith(directory: string, texts: readonly string[]): string[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .filter((file) => {
      const bytes = readFileSync(file);
      return texts.some((text) => bytes.includes(text));
    });
}

test('users created on one node apply on all, survive a killed leader and a restart, and no plaintext password is stored', async () => {
  const cluster = await startProcessCluster(3, [
    ...LONG_HEARTBEAT,
    '--proxy',
    '--password',
    CONFIGURED,
    '--snapshot-entries',
    String(SNAPSHOT_ENTRIES),
  ]);
  const { nodes } = cluster;

  const admin = await clientOf(await cluster.follower());
  expect(await admin('PING')).toBe('NOAUTH Authentication required.');
  expect(await admin(`AUTH ${CONFIGURED}`)).toBe('OK');
  expect(await admin(`ACL SETUSER ann on >${PASSWORD} ~a* %R~r* +@all -@dangerous`)).toBe('OK');
  expect(await admin(`ACL SETUSER admin on >${ADMIN} allkeys allchannels allcommands`)).toBe('OK');
  expect(await admin('SET r secret')).toBe('OK');

  // Checked immediately, on nodes that may not have applied the acknowledged change yet.
  const noKey = 'NOPERM No permissions to access a key';
  const lines = [`AUTH ann ${PASSWORD}`, 'ACL WHOAMI', 'SET a 1', 'GET r', 'SET r 1', 'GET x', 'FLUSHALL'];
  const replies = ['OK', 'ann', 'OK', 'secret', noKey, noKey];
  const dangerous = "NOPERM User ann has no permissions to run the 'flushall' command";
  expect(await onAll(nodes, ...lines)).toEqual(everywhere(nodes, [...replies, dangerous]));

  // A script has the same permissions on every node.
  const scripts = await onAll(nodes, `AUTH ann ${PASSWORD}`, 'EVAL return(redis.pcall("GET","x")) 0');
  for (const [, reply] of scripts)
    expect(reply).toContain('ACL failure in script: No permissions to access a key');

  const killed = await cluster.leader();
  const left = nodes.filter((node) => node !== killed);
  await cluster.kill(killed);
  await cluster.leader();
  expect(await onAll(left, ...lines.slice(0, 5))).toEqual(everywhere(left, replies.slice(0, 5)));
  const other = await clientOf(left[0]!);
  expect(await other(`AUTH admin ${ADMIN}`)).toBe('OK');
  expect(await other(`ACL SETUSER ann >${LATER} <${PASSWORD} -set`)).toBe('OK');
  expect(await other(`ACL SETUSER default >${LATER}x`)).toBe('OK');
  for (let at = 0; at < 3 * SNAPSHOT_ENTRIES; at += 1) expect(await other(`SET filler ${at}`)).toBe('OK');

  await cluster.launch(killed);
  const wrong = 'WRONGPASS invalid username-password pair or user is disabled.';
  const changed = [
    `AUTH ann ${PASSWORD}`,
    `AUTH ann ${LATER}`,
    'GET a',
    'SET a 2',
    `AUTH ${CONFIGURED}`,
    `AUTH ${LATER}x`,
  ];
  const denied = "NOPERM User ann has no permissions to run the 'set' command";
  const after = everywhere(nodes, [wrong, 'OK', '1', denied, 'OK', 'OK']);
  expect(await onAll(nodes, ...changed)).toEqual(after);

  for (const node of nodes) await cluster.kill(node, 'SIGTERM');
  await cluster.launchAll(nodes);
  await cluster.leader();
  expect(await onAll(nodes, ...changed)).toEqual(after);
  expect(nodes.some((node) => readdirSync(node.directory, { recursive: true }).join().includes('snap'))).toBe(
    true,
  );

  await cluster.converged();
  const clear = [CONFIGURED, PASSWORD, LATER, ADMIN];
  for (const node of nodes) {
    expect(filesWith(node.directory, clear)).toEqual([]);
    expect(clear.filter((text) => cluster.logOf(node).includes(text))).toEqual([]);
    // Control: shows that the search finds a string that is present.
    expect(filesWith(node.directory, ['filler'])).not.toEqual([]);
  }
});

test("revoking a user's permissions applies on all nodes, and deleting the user closes its connections on all nodes", async () => {
  const cluster = await startProcessCluster(3, [...LONG_HEARTBEAT, '--proxy']);
  const admin = await clientOf(await cluster.follower());
  expect(await admin('ACL SETUSER ann on nopass ~* &* +@all')).toBe('OK');
  const clients = await Promise.all(cluster.nodes.map(clientOf));
  for (const ask of clients) expect(await ask('AUTH ann x')).toBe('OK');
  expect(await admin('ACL SETUSER ann -set')).toBe('OK');
  const denied = "NOPERM User ann has no permissions to run the 'set' command";
  for (const ask of clients) await expect.poll(() => ask('SET a 1')).toBe(denied);
  expect(await admin('ACL DELUSER ann')).toBe(1);
  for (const ask of clients) await expect.poll(() => ask('PING').catch(() => 'closed')).toBe('closed');
});
