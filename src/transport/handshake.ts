/**
 * The TLS handshake of an outgoing connection, and error messages for its failures that an operator can act
 * on.
 */
import { X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import type { Duplex } from 'node:stream';
import { connect, type ConnectionOptions, type SecureContext, type TLSSocket } from 'node:tls';
import { isForNode, isValidFor, wrongName } from './certificate.ts';

export interface TlsDialOptions {
  /** Returns the current CAs and this node's certificate. Without it, Node's default CAs are trusted. */
  readonly context?: () => SecureContext;
  /** Whether the other end must present a node certificate rather than just a server certificate. */
  readonly nodesOnly?: boolean;
  /** Whether a node at an `http://` URL that has no TLS is dialled again in plain text. */
  readonly allowPlain?: boolean;
}

/** The handshake failed, so no request was sent. */
export class HandshakeError extends Error {
  override readonly name = 'HandshakeError';
  /** `plain`: the other end responds without TLS. `silent`: no response. `broken`: any other failure. */
  readonly kind: 'certificate' | 'plain' | 'silent' | 'broken';

  constructor(kind: HandshakeError['kind'], message: string) {
    super(message);
    this.kind = kind;
  }
}

/** Starts TLS on a connection to `host`. Rejects with a {@link HandshakeError} after closing the socket. */
export function performHandshake(
  socket: Duplex,
  host: string,
  how: TlsDialOptions,
  msMax: number,
): Promise<TLSSocket> {
  return new Promise((resolve, reject) => {
    const secure = connect({
      socket,
      ...(isIP(host) === 0 ? { servername: host } : {}),
      ...(how.context === undefined ? {} : { secureContext: how.context() }),
      ...verificationOf(host, how),
    });
    const timer = setTimeout(() => {
      const text = `no response to the TLS handshake within ${msMax} ms: the process hangs, or has no --tls-cert`;
      secure.destroy(new HandshakeError('silent', text));
    }, msMax);
    const failed = (error: Error): void => {
      clearTimeout(timer);
      secure.destroy();
      reject(explained(error, Boolean(secure.authorizationError)));
    };
    secure.on('error', failed).once('secureConnect', () => {
      clearTimeout(timer);
      resolve(secure);
    });
  });
}

/** Returns the options with which a connection to `host` checks the certificate of the other end. */
export function verificationOf(
  host: string,
  how: TlsDialOptions,
): Pick<ConnectionOptions, 'rejectUnauthorized' | 'checkServerIdentity'> {
  return {
    // Set explicitly, so that NODE_TLS_REJECT_UNAUTHORIZED can't turn the check off.
    rejectUnauthorized: true,
    checkServerIdentity: (_name, { raw }) => identityError(new X509Certificate(raw), host, how),
  };
}

function identityError(certificate: X509Certificate, host: string, how: TlsDialOptions): Error | undefined {
  if (!isValidFor(certificate, host))
    return new HandshakeError('certificate', `its certificate ${wrongName(certificate, host)}`);
  if (how.nodesOnly !== true || isForNode(certificate)) return undefined;
  return new HandshakeError('certificate', `its certificate ${NOT_FOR_NODE}`);
}

export const NOT_FOR_NODE = 'is not made for a node; issue one with extendedKeyUsage=serverAuth,clientAuth';

function explained(error: NodeJS.ErrnoException, distrusted: boolean): HandshakeError {
  if (error instanceof HandshakeError) return error;
  if (distrusted)
    return new HandshakeError('certificate', `its certificate ${describeTrustError(error.code ?? '')}`);
  if (/wrong version number|packet length too long/.test(error.message))
    return new HandshakeError(
      'plain',
      'it responds without TLS; start it with --tls-cert, or connect without TLS',
    );
  return new HandshakeError('broken', `the TLS handshake failed (${error.code ?? error.message})`);
}

/** Returns why OpenSSL does not trust a certificate, and the remedy, by the code of its error. */
export function describeTrustError(code: string): string {
  if (code === 'CERT_HAS_EXPIRED')
    return 'has expired, or that of its CA has; renew it, or correct the clock';
  if (code === 'CERT_NOT_YET_VALID') return 'is not valid yet; wait, or correct the clock';
  if (code === 'INVALID_PURPOSE') return NOT_FOR_NODE;
  return `is not signed by a trusted CA (${code}); put its root CA into --tls-ca, and intermediate CAs after the certificate`;
}
