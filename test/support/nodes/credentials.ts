/** What clients need to use an installed cluster, and how each library takes it. */

export interface Credentials {
  /** The certificate of the CA, as PEM. */
  readonly ca: string;
  readonly caFile: string;
  readonly password: string;
  /** The cluster secret. */
  readonly secret: string;
}

/** A node, a load balancer or a cluster. Without credentials, it needs neither TLS nor a password. */
export interface Secured {
  readonly credentials?: Credentials | undefined;
}

/** Returns options for ioredis and for `connect()`. */
export function loginOf({ credentials }: Secured): { password?: string; tls?: { ca: string } } {
  return credentials === undefined ? {} : { password: credentials.password, tls: { ca: credentials.ca } };
}

/** Returns options for node-redis, which include these options of its socket. */
export function nodeRedisLoginOf<const Socket extends object>(
  { credentials }: Secured,
  socket: Socket,
): { password?: string; socket: Socket } {
  if (credentials === undefined) return { socket };
  return { password: credentials.password, socket: { ...socket, tls: true, ca: credentials.ca } };
}

/** Returns the environment for the `kvorum` command, and for client programs that use OpenSSL. */
export function environmentOf({ credentials }: Secured): NodeJS.ProcessEnv {
  if (credentials === undefined) return process.env;
  return {
    ...process.env,
    SSL_CERT_FILE: credentials.caFile,
    KVORUM_TLS_CA: credentials.caFile,
    KVORUM_PASSWORD: credentials.password,
    KVORUM_CLUSTER_SECRET: credentials.secret,
  };
}
