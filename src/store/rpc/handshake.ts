/**
 * How two nodes authenticate each other and agree on a version. Both derive a pre-shared key for TLS 1.3 from the
 * site's secret (RFC 8446, section 2.2), so no certificates are needed. The caller then sends `Hello` and gets
 * `Welcome`.
 */
import { constants, hkdfSync } from 'node:crypto';
import type { Socket } from 'node:net';
import { connect, createSecureContext, TLSSocket, type TLSSocketOptions } from 'node:tls';
import { CopysetError } from '../../base/errors.ts';
import { closeOnError } from '../../base/node-internals/tls-errors.ts';
import { lowestFormatLevel } from '../../contracts/storage/format-level.ts';
import { violation } from './frames.ts';

export type VersionRange = { readonly min: number; readonly max: number };

/**
 * The protocol versions of this release. The range must include the highest version of the previous release. The
 * numbers start at `lowestFormatLevel`, so that a machine with an older format cannot ask to join a site.
 */
export const protocolVersions: VersionRange = { min: lowestFormatLevel, max: lowestFormatLevel };

export const maxBlockConnections = 8;
export const ticketBytes = 16;
/** The size of the secret that comes with the ticket of an encrypted block connection. */
export const blockSecretBytes = 32;
/** The first byte that a TLS client sends (RFC 8446, section 5.1). */
export const tlsHandshakeByte = 22;

export type Hello = {
  readonly versions: VersionRange;
  readonly caller: string;
  readonly callee: string;
  readonly encryptsBlocks: boolean;
};

export type Welcome = { readonly version: number };

export function parseHello(value: Record<string, unknown>): Hello {
  const { versions, caller, callee } = value as Partial<Hello>;
  const hasNumbers = [versions?.min, versions?.max].every(Number.isSafeInteger);
  if (!hasNumbers || typeof caller !== 'string' || typeof callee !== 'string') throw violation('an invalid hello');
  return value as Hello;
}

export function checkWelcome(value: Record<string, unknown>, { versions }: Hello): void {
  const { version = Number.NaN } = value as Partial<Welcome>;
  if (!(versions.min <= version && version <= versions.max)) throw violation('an invalid welcome');
}

/** Returns the highest version that both sides speak. Throws `unsupported` if there is none. */
export function commonVersion(caller: VersionRange, callee: VersionRange): number {
  const version = Math.min(caller.max, callee.max);
  if (version >= Math.max(caller.min, callee.min)) return version;
  const ranges = `${callee.min} to ${callee.max}, and the caller ${caller.min} to ${caller.max}`;
  throw new CopysetError('unsupported', `it speaks the protocol versions ${ranges}; upgrade one release at a time`);
}

/** The TLS identity of the node protocol. Other services on the same port have their own. */
export const nodeIdentity = 'copyset-node';
/** OpenSSL uses SHA-256 for pre-shared keys that come from Node.js, so the cipher suite must use it too. */
const tlsSettings = { minVersion: 'TLSv1.3', ciphers: 'TLS_AES_128_GCM_SHA256', ca: [] as string[] } as const;

function keyOf(secret: Uint8Array): Buffer {
  if (secret.byteLength < 16) throw new CopysetError('request.invalid', 'the secret of a site needs 16 bytes or more');
  return Buffer.from(hkdfSync('sha256', secret, '', 'copyset node protocol', 32));
}

/**
 * Returns a function that starts TLS on a socket. `onSecure` learns whether the server has the secret. A server without
 * it can still complete the handshake with a certificate; only `isSessionReused` tells the two cases apart.
 */
export function tlsClient(
  secret: Uint8Array,
  identity = nodeIdentity,
): (socket: Socket, onSecure: (hasSecret: boolean) => void) => TLSSocket {
  const psk = keyOf(secret);
  const secureContext = createSecureContext(tlsSettings);
  return (socket, onSecure) => {
    const options = { socket, secureContext, rejectUnauthorized: false, pskCallback: () => ({ psk, identity }) };
    const secure = connect(options, () => onSecure(secure.isSessionReused()));
    return secure;
  };
}

/**
 * Returns a function that starts TLS on an accepted socket. The server has no certificate, so the handshake succeeds
 * and `onSecure` is called only for a client with the key of the service that `find` returns for its identity.
 */
export function tlsServer<Service extends { readonly secret: Uint8Array | (() => Uint8Array) }>(
  find: (identity: string) => Service | undefined,
): (socket: Socket, onSecure: (secure: TLSSocket, service: Service) => void) => TLSSocket {
  // A session ticket would let a client name one identity, and resume the session of another one.
  const secureContext = createSecureContext({ ...tlsSettings, secureOptions: constants.SSL_OP_NO_TICKET });
  return (socket, onSecure) => {
    let named: string | undefined;
    let service: Service | undefined;
    const pskCallback = (_: unknown, identity: string) => {
      // A client may offer several identities. Only the first one counts, so it is clear which key was proved.
      named ??= identity;
      service ??= find(named);
      if (identity !== named || service === undefined) return null;
      return keyOf(typeof service.secret === 'function' ? service.secret() : service.secret);
    };
    const secure = new TLSSocket(socket, { isServer: true, secureContext, pskCallback } as TLSSocketOptions);
    closeOnError(secure);
    secure.once('secure', () => (secure.isSessionReused() && service ? onSecure(secure, service) : secure.destroy()));
    return secure;
  };
}
