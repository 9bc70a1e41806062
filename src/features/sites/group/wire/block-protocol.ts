/**
 * What the two ends of a block connection between sites agree on. It is a block connection of store/rpc, but it belongs
 * to no session: it proves the caller's key itself, and carries its own calls. So it may lead to any node of the other
 * site, as it does behind a load balancer.
 *
 * 1. The caller sends an `attach` frame, whose ticket has its protocol version and its identity.
 * 2. The other site passes the socket to a data thread, which begins TLS as the client and then sends `welcome`.
 * 3. The caller sends `call` frames. Each gets exactly one `response` or `error` frame, in any order.
 */
import { timingSafeEqual } from 'node:crypto';
import { asBuffer, concatBytes, utf8 } from '../../../../base/bytes.ts';
import { hmacSha256 } from '../../../../base/hash/hash.ts';
import { protocolVersion } from './protocol.ts';

/** The most calls that a caller has sent on one connection and that have not been answered. */
export const callsPerConnection = 8;
/** An answer can arrive before its sender has counted it, so the limit that is enforced is higher. */
export const maxUnansweredFrames = 2 * callsPerConnection;

const ticketPrefix = `${protocolVersion} `;
const tagBytes = 16;

type Credentials = { readonly identity: string; readonly key: Uint8Array };

/** The tag only keeps strangers from costing a data thread a handshake. It can be replayed, so TLS proves the key. */
export function ticketOf({ identity, key }: Credentials): Uint8Array {
  const tag = hmacSha256(key, utf8(`copyset block ticket v1 ${identity}`)).subarray(0, tagBytes);
  return concatBytes(utf8(ticketPrefix + identity), tag);
}

/** Returns undefined if the caller uses another protocol version, or if the tag is not from the identity's key. */
export function identityInTicket(ticket: Uint8Array, findKey: (identity: string) => Uint8Array | undefined) {
  const identity = asBuffer(ticket.subarray(ticketPrefix.length, -tagBytes)).toString();
  const key = findKey(identity);
  const expected = key && ticketOf({ identity, key });
  return expected?.byteLength === ticket.byteLength && timingSafeEqual(expected, ticket) ? identity : undefined;
}

/** Two sites have one key for both directions. Without the identity, an attacker could connect a site to itself. */
export function blockSecretOf({ identity, key }: Credentials): Uint8Array {
  return hmacSha256(key, utf8(`copyset block connection v1 ${identity}`));
}

/** The fields of a `call` frame. Its body is the request. */
type BlockCallFields = { readonly method: string; readonly isSmall?: boolean | undefined };

export function encodeBlockCall({ method, isSmall }: BlockCallFields): Uint8Array {
  return concatBytes(Uint8Array.of(Number(isSmall === true)), utf8(method));
}

/** Ignores unknown flags, which a later release may add. */
export function decodeBlockCall(fields: Uint8Array): BlockCallFields {
  return { isSmall: ((fields[0] ?? 0) & 1) === 1, method: asBuffer(fields).toString('utf8', 1, 100) };
}
