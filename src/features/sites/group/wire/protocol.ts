/**
 * What the two ends of a call between sites agree on. They speak HTTP/1.1 over TLS 1.3 with a pre-shared key (RFC 8446,
 * section 2.2), so no certificates are needed.
 *
 * 1. The caller sends `POST /METHOD` with the message as the body. A header carries its protocol version.
 * 2. The other site answers with status 200 at once, and then sends the answer in chunks.
 * 3. A trailer says whether the answer is complete or which error ended it. An answer without a trailer was cut off.
 *
 * Block methods have connections of their own to the same port; block-protocol.ts describes those.
 */
import { createSecureContext, type SecureContext } from 'node:tls';
import { CopysetError, fromWire, toWire, type WireError } from '../../../../base/errors.ts';
import { lowestFormatLevel } from '../../../../contracts/storage/format-level.ts';

/** Sites and edges exchange stored records, so those with an older format must not connect. */
export const protocolVersion = lowestFormatLevel;

export const fields = {
  /** The caller's protocol version. */
  version: 'copyset-protocol',
  /** The length of the message, if an upload follows it in the body. */
  messageBytes: 'copyset-message-bytes',
  /** The trailer. Its value is `complete` or an encoded error. */
  outcome: 'copyset-outcome',
} as const;

export const complete = 'complete';

/** A call fails if nothing arrives for this long. The other time limits are multiples of it. */
export const stallMs = 30_000;
/** A connection must be authenticated within this time. */
export const handshakeMs = stallMs / 3;
/** A caller may pause reading for this long. On a slow link, the socket's buffer alone takes minutes. */
export const maxUnreadMs = 20 * stallMs;

/** OpenSSL uses SHA-256 for pre-shared keys that come from Node.js, so the cipher suite must use it too. */
export function newSecureContext(): SecureContext {
  return createSecureContext({ minVersion: 'TLSv1.3', ciphers: 'TLS_AES_128_GCM_SHA256', ca: [] });
}

/** Node.js accepts 16 KiB of trailers. */
const maxErrorBytes = 8000;
const maxCodeLength = 100;

export function encodeError(thrown: unknown): string {
  const error = toWire(thrown);
  const whole = Buffer.from(JSON.stringify(error));
  if (whole.byteLength <= maxErrorBytes) return whole.toString('base64');
  // Short details are kept, because they include the codes on which the caller acts.
  const short = Object.entries(error.details).filter((detail) => JSON.stringify(detail).length <= maxCodeLength);
  const shortened = { ...error, message: error.message.slice(0, 1000), details: Object.fromEntries(short) };
  return Buffer.from(JSON.stringify(shortened)).toString('base64');
}

/** Returns the error that `site` has sent, or `site.refused` if the text is not an encoded error. */
export function decodeError(text: string, site: string): CopysetError {
  const { code, message, details } = parseError(text) ?? {};
  if (typeof code === 'string' && typeof message === 'string')
    return fromWire({ code, message, details: { ...details } });
  return new CopysetError('site.refused', `Site ${site} sent a malformed answer`);
}

function parseError(text: string): Partial<WireError> | null {
  try {
    return JSON.parse(Buffer.from(text, 'base64').toString()) as Partial<WireError> | null;
  } catch {
    return null;
  }
}

/** Returns the same memory as a plain array, because `slice` copies an array but returns a view of a Buffer. */
export function plainBytes(buffer: Uint8Array): Uint8Array {
  return new Uint8Array(buffer.buffer, buffer.byteOffset, buffer.byteLength);
}
