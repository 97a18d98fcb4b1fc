/** `kvorum init --rebuild`: recreates a lost folder from the files on the machines. */
import { X509Certificate } from 'node:crypto';
import { CliError } from '../../common/cli-error.ts';
import { hostOf } from '../../server/addresses.ts';
import { readFlag, readPeers } from '../../server/config/values.ts';
import { readState } from '../apply/remote.ts';
import { SshConnection } from '../apply/ssh.ts';
import { newAuthority } from './certificates.ts';
import { valueIn } from './directives.ts';
import type { Folder } from './folder.ts';
import { LOOPBACK_NAMES, type NodeFiles } from './generate.ts';
import { checkedPlan, type Plan, readAddress } from './plan.ts';
import { hasPassword, SETTINGS_FILE, USERS_FILE } from './layout.ts';
import { latestOf, setBases } from './revision.ts';
import { takeOver } from './take-over.ts';
import { ownerOf } from './templates.ts';

interface Fetched {
  readonly name: string;
  readonly id: string;
  readonly host: string;
  readonly files: NodeFiles;
  readonly revision: string;
}

/** Reads the machines at `addresses`, and their peers. */
export async function rebuild(folder: Folder, addresses: readonly string[]): Promise<Plan> {
  const fetched: Fetched[] = [];
  for (const address of addresses) fetched.push(await fetchNode(address, fetched[0]?.id));
  const hosts = new Map(fetched.map(({ name, host }) => [name, host]));
  // The list grows during this loop.
  for (const { id, files } of fetched)
    for (const { id: name, url } of readFlag(
      'peers',
      valueIn(files['node.conf'], 'peers') ?? '',
      readPeers,
    )) {
      if (hosts.has(name)) continue;
      hosts.set(name, hostOf(url));
      try {
        fetched.push(await fetchNode(hostOf(url), id));
      } catch (error) {
        if (!(error instanceof CliError)) throw error;
        folder.notes.push(`${name} gets a new certificate, and only the shared settings: ${error.message}`);
      }
    }
  const plan = checkedPlan({
    id: fetched[0]?.id ?? '',
    port: valueIn(fetched[0]?.files['node.conf'], 'port') ?? '',
    tlsNames: fetched.slice(0, 1).flatMap(furtherNamesOf),
    nodes: Array.from(hosts, ([name, host]) => ({ name, host })).sort((one, other) =>
      one.name.localeCompare(other.name, 'en', { numeric: true }),
    ),
  });
  for (const { name, files } of fetched)
    for (const [file, text = ''] of Object.entries(files)) folder.set(`${name}/${file}`, text);
  takeOver(folder, plan);
  separateUsers(folder);
  setBases(
    folder,
    latestOf(
      fetched.map(({ revision }) => revision),
      plan.id,
    ),
  );
  const { cert, key } = newAuthority(`kvorum CA ${plan.id} ${Date.now()}`);
  folder.set('operator/ca.crt', `${folder.get('operator/ca.crt').trim()}\n${cert}`);
  folder.set('operator/ca.key', key);
  return plan;
}

/** Keeps their passwords out of Git, also those in comments. */
function separateUsers(folder: Folder): void {
  const lines = folder.get(SETTINGS_FILE).split('\n');
  const isSecret = (line: string): boolean => hasPassword(line.replace(/^[\s#]+/, ''));
  if (!lines.some(isSecret)) return;
  folder.set(USERS_FILE, `${lines.filter(isSecret).join('\n')}\n`);
  folder.set(SETTINGS_FILE, lines.filter((line) => !isSecret(line)).join('\n'));
}

async function fetchNode(address: string, clusterId: string | undefined): Promise<Fetched> {
  const host = readFlag('address', address, readAddress);
  await using ssh = await SshConnection.open(host);
  const { files, revision } = await readState(ssh, null);
  const owner = ownerOf(files['node.conf']);
  if (owner === null) throw new CliError(`${host} has no node from kvorum init`);
  if (owner.id !== (clusterId ?? owner.id)) throw new CliError(`${host} belongs to another cluster`);
  // The address for ssh may be another one than that of the node.
  const url = valueIn(files['node.conf'], 'http-url');
  return { ...owner, host: url === null ? host : hostOf(url), files, revision };
}

/** The first name of a certificate is that of its node. */
function furtherNamesOf({ files }: Fetched): string[] {
  const { subjectAltName = '' } = new X509Certificate(files['node.crt'] ?? '');
  const names = subjectAltName.match(/(?<=(?:DNS|IP Address):)[\w.:-]+/g) ?? [];
  return names.slice(1).filter((name) => !LOOPBACK_NAMES.includes(name));
}
