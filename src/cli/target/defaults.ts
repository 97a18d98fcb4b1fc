/** Where a command looks for its cluster if it has no address. */
import type { Address } from '../../resp-client/address.ts';

/** The two ports of a node. */
export type PortKind = 'client' | 'http';

export const URL_VARIABLE = 'KVORUM_URL';
export const CONFIG_VARIABLE = 'KVORUM_CONFIG';
export const BACKUP_KEY_VARIABLE = 'KVORUM_BACKUP_KEY_FILE';
export const DEFAULT_CONFIG = '/etc/kvorum/kvorum.conf';
export const DEFAULT_HOST = '127.0.0.1';

/** The ports of a node with default settings. */
export const DEFAULT_ADDRESSES: Readonly<Record<PortKind, Address>> = {
  client: { host: DEFAULT_HOST, port: 6380 },
  http: { host: DEFAULT_HOST, port: 7380 },
};

/** The defaults of `kvorum dev`. `port`: the client port of its first node. */
export const DEV_DEFAULTS = { nodes: 3, port: 6381, dataDir: './data-dev' } as const;
