/** A node's certificate, key and CAs, checked together by a handshake of the node with itself. */
import { constants, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { duplexPair } from 'node:stream';
import {
  connect,
  type DetailedPeerCertificate,
  type SecureContext,
  type SecureContextOptions,
  TLSSocket,
} from 'node:tls';
import { isForNode } from '../../transport/certificate.ts';
import { distrust } from '../../transport/handshake.ts';
import { ConfigError } from '../config.ts';
import { certificatesIn, contextOf, pairIn, type TlsFile, trustIn } from './files.ts';

export type TlsFiles = Readonly<Record<'cert' | 'key' | 'ca', TlsFile>>;

export interface Credentials {
  readonly files: TlsFiles;
  readonly options: SecureContextOptions;
  readonly context: SecureContext;
  readonly certificate: X509Certificate;
  /** The certificate that expires first, of the node's own and the CAs above it. */
  readonly firstToExpire: X509Certificate;
}

/** Rejects with a {@link ConfigError} unless a node with the same CAs would trust the certificate now. */
export async function credentialsIn(files: TlsFiles): Promise<Credentials> {
  const { cert, key, ca } = files;
  const options: SecureContextOptions = {
    ...pairIn(cert, key),
    ...trustIn(ca),
    minVersion: 'TLSv1.2',
    // A connection shows its certificate exactly once: no resumed session outlives a certificate or a CA.
    secureOptions: constants.SSL_OP_NO_TICKET | constants.SSL_OP_NO_RENEGOTIATION,
  };
  const [certificate] = certificatesIn(cert);
  if (certificate.validToDate.getTime() < Date.now()) {
    const date = certificate.validToDate.toISOString();
    throw new ConfigError(`${cert.name} has expired at ${date}; renew it, or correct the clock`);
  }
  const context = contextOf(options);
  const chain = await verifiedChain(context).catch((error: NodeJS.ErrnoException) => {
    throw new ConfigError(`${cert.name} ${distrust(error.code ?? error.message)}`);
  });
  if (isForNode(certificate) && chain.some((link) => link.keyUsage !== undefined && !isForNode(link)))
    throw new ConfigError(`${cert.name} has a CA whose extendedKeyUsage lacks clientAuth; use another CA`);
  // OpenSSL prefers the copy of a CA in --tls-ca to the one behind the certificate.
  const trusted = certificatesIn(ca).sort((a, b) => +b.validToDate - +a.validToDate);
  const used = chain.map(
    (link) =>
      trusted.find((one) => one.subject === link.subject && one.publicKey.equals(link.publicKey)) ?? link,
  );
  const firstToExpire = used.reduce((a, b) => (b.validToDate < a.validToDate ? b : a), certificate);
  return { files, options, context, certificate, firstToExpire };
}

/** Returns the certificate and its CAs. Node lets OpenSSL verify a chain only in a handshake. */
async function verifiedChain(secureContext: SecureContext): Promise<X509Certificate[]> {
  const [near, far] = duplexPair();
  const server = new TLSSocket(far, { isServer: true, secureContext });
  const client = connect({
    socket: near,
    secureContext,
    rejectUnauthorized: true,
    checkServerIdentity: () => undefined,
  });
  server.on('error', (error: Error) => client.destroy(error));
  client.on('error', () => {});
  try {
    await once(client, 'secureConnect');
    const chain = new Set<DetailedPeerCertificate>();
    // A root is its own issuer.
    let link: DetailedPeerCertificate | undefined = client.getPeerCertificate(true);
    for (; link !== undefined && !chain.has(link); link = link.issuerCertificate) chain.add(link);
    return Array.from(chain, ({ raw }) => new X509Certificate(raw));
  } finally {
    client.destroy();
    server.destroy();
  }
}
