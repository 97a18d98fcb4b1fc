/** Turns the address, user and TLS options of the command line into those of `kvorum/client`. */
import type { ClusterOptions } from '../../client/cluster/http.ts';
import { readOne } from '../../server/read-config.ts';
import { tlsOptionsOf } from '../../server/tls/client.ts';
import { DEFAULT_URLS } from '../options.ts';
import { readUrl } from '../read-url.ts';
import { tlsFilesOf } from '../tls.ts';
import type { ClientFlags } from './flags.ts';

export async function clusterOf(flags: ClientFlags): Promise<ClusterOptions & { readonly database: number }> {
  const { url = DEFAULT_URLS, user, db: database } = flags;
  const urls = url.map((text) => readUrl('--url', text));
  const password = readOne('password', flags.password, process.env);
  // Without credentials, the node takes the user from the client certificate.
  const login = password === null && user === 'default' ? {} : { user, password: password ?? '' };
  const files = tlsFilesOf(flags);
  if (Object.values(files).every((file) => file === null)) return { urls, database, ...login };
  const tls = await tlsOptionsOf(files);
  return { urls: urls.map((each) => each.replace(/^http:/, 'https:')), database, ...login, tls };
}
