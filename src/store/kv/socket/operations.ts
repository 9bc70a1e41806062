/**
 * How the calls of kv.ts travel between processes. A request is the list of arguments, and a response is the result.
 * Both are JSON, in which a byte string is written as `{"base64": "..."}`.
 */
import { asBuffer, fromUtf8, utf8 } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';

export const kvMethods = ['get', 'range', 'commit', 'changes', 'trim', 'status', 'verify', 'confirmReads'] as const;
export type KvMethod = (typeof kvMethods)[number];

export const operationOf = (method: KvMethod) => `kv.${method}`;

/**
 * The permissions of the socket file keep out other users, so the secret is public. The peer is on the same machine and
 * its socket closes when it dies, so silence only means that it is busy or paused.
 */
export const kvPeer = {
  secret: utf8('the catalog on a Unix socket'),
  callee: 'catalog',
  silenceMs: Number.POSITIVE_INFINITY,
} as const;

export function encodeValue(value: unknown): Uint8Array {
  return utf8(JSON.stringify({ value }, bytesToJson));
}

export function decodeValue(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(fromUtf8(bytes) ?? '', bytesFromJson).value;
  } catch (cause) {
    throw new CopysetError('request.invalid', 'a message on the socket of the catalog is malformed', { cause });
  }
}

/** Looks at the original, because `JSON.stringify` has already converted a Buffer when it calls a replacer. */
function bytesToJson(this: Record<string, unknown>, name: string, value: unknown): unknown {
  const original = this[name];
  return original instanceof Uint8Array ? { base64: asBuffer(original).toString('base64') } : value;
}

function bytesFromJson(_: string, value: { readonly base64?: unknown } | null): unknown {
  return typeof value?.base64 === 'string' ? new Uint8Array(Buffer.from(value.base64, 'base64')) : value;
}
