/**
 * The headers of server-side encryption (docs.aws.amazon.com/AmazonS3/latest/userguide/serv-side-encryption.html). No
 * error message quotes a header of SSE-C, because a client may have put its key into the wrong one.
 */
import { createHash } from 'node:crypto';
import { ipRange, plainAddress } from '../../../base/net/ip-range.ts';
import type { ConditionValues } from '../../../contracts/policy/action.ts';
import type { CustomerKey, EncryptionInfo, EncryptionRequest } from '../../../store/object/encryption/encryption.ts';
import { s3Error } from '../errors.ts';
import type { HeaderFields } from '../request.ts';
import type { Client } from '../trusted-proxies.ts';

const algorithmHeader = 'x-amz-server-side-encryption';
const keyIdHeader = `${algorithmHeader}-aws-kms-key-id`;
const contextHeader = `${algorithmHeader}-context`;
const bucketKeyHeader = `${algorithmHeader}-bucket-key-enabled`;
const kmsHeaders = [keyIdHeader, contextHeader];
const maxContextLength = 4096;

/** The names of the headers with the algorithm, the key and the key's MD5. */
type KeyHeaders = readonly [string, string, string];

function keyHeadersAfter(prefix: string): KeyHeaders {
  return [`${prefix}-customer-algorithm`, `${prefix}-customer-key`, `${prefix}-customer-key-md5`];
}

/** Operations declare these lists in their `headers` field. */
export const customerKeyHeaders = keyHeadersAfter(algorithmHeader);
export const sourceKeyHeaders = keyHeadersAfter('x-amz-copy-source-server-side-encryption');
/** Only new objects choose an encryption. Operations on existing ones read these headers to refuse them. */
const choosingHeaders = [algorithmHeader, ...kmsHeaders, bucketKeyHeader];
export const encryptionHeaderNames = [...choosingHeaders, ...customerKeyHeaders];

export const algorithmNames = { 'sse-s3': 'AES256', 'sse-kms': 'aws:kms', 'sse-c': undefined } as const;

export function parseAlgorithm(name: string, code: 'InvalidArgument' | 'MalformedXML'): 'sse-s3' | 'sse-kms' {
  if (name === 'AES256') return 'sse-s3';
  if (name === 'aws:kms') return 'sse-kms';
  if (name === 'aws:kms:dsse') throw s3Error('NotImplemented', 'Dual-layer encryption (DSSE-KMS) is not supported');
  throw s3Error(code, 'The encryption method specified is not supported; use AES256 or aws:kms');
}

/** Returns the encryption that the request asks for, or undefined if it leaves that to the bucket. */
export function newEncryption(headers: HeaderFields): EncryptionRequest | undefined {
  if (!headers.hasAny(encryptionHeaderNames)) return undefined;
  const algorithm = headers.get(algorithmHeader);
  const customerKey = parseKey(headers, customerKeyHeaders);
  if (customerKey !== undefined && algorithm !== undefined) {
    const problem =
      'Server Side Encryption with Customer provided key is incompatible with the encryption method specified';
    throw s3Error('InvalidArgument', problem);
  }
  const kind = algorithm === undefined ? undefined : parseAlgorithm(algorithm, 'InvalidArgument');
  if (kind === 'sse-kms') {
    const hasBucketKey = parseFlag(headers.get(bucketKeyHeader), bucketKeyHeader);
    return { kind, kmsKeyId: headers.get(keyIdHeader) || undefined, context: parseContext(headers), hasBucketKey };
  }
  if (headers.hasAny(kmsHeaders))
    throw s3Error('InvalidArgument', `A key id or an encryption context requires ${algorithmHeader}: aws:kms`);
  return customerKey === undefined ? kind && { kind } : { kind: 'sse-c', customerKey };
}

export function parseFlag(text: string | undefined, name: string): boolean | undefined {
  if (text === undefined) return undefined;
  if (/^(true|false)$/i.test(text)) return text.toLowerCase() === 'true';
  throw s3Error('InvalidArgument', `${name} must be true or false`);
}

function parseContext(headers: HeaderFields): string | undefined {
  const text = headers.get(contextHeader);
  if (text === undefined || (text.length <= maxContextLength && isTextMap(fromBase64(text)))) return text;
  throw s3Error('InvalidArgument', `${contextHeader} must be a JSON object of strings, in at most 4 KiB of base64`);
}

function isTextMap(json: Buffer | undefined): boolean {
  try {
    const value: unknown = JSON.parse(String(json));
    return value?.constructor === Object && Object.values(value).every((each) => typeof each === 'string');
  } catch {
    return false;
  }
}

/** Returns the client's key for an existing object or upload. */
export function customerKeyOf(headers: HeaderFields): CustomerKey {
  const refused = choosingHeaders.find((name) => headers.has(name));
  if (refused !== undefined) throw s3Error('InvalidArgument', `${refused} header is not supported for this operation`);
  return { customerKey: parseKey(headers, customerKeyHeaders) };
}

/** Returns the client's key for the source of a copy. */
export function sourceKeyOf(headers: HeaderFields): CustomerKey {
  return { customerKey: parseKey(headers, sourceKeyHeaders) };
}

function parseKey(headers: HeaderFields, names: KeyHeaders): Uint8Array | undefined {
  if (!headers.hasAny(names)) return undefined;
  const missing = names.find((name) => !headers.has(name));
  if (missing !== undefined)
    throw s3Error(
      'InvalidArgument',
      `Requests specifying Server Side Encryption with Customer provided keys must provide ${missing}`,
    );
  const [algorithm, text = '', md5] = names.map((name) => headers.get(name));
  if (algorithm !== 'AES256') throw s3Error('InvalidEncryptionAlgorithmError');
  const key = fromBase64(text);
  if (key?.byteLength !== 32)
    throw s3Error('InvalidArgument', 'The secret key was invalid for the specified algorithm');
  if (createHash('md5').update(key).digest('base64') !== md5)
    throw s3Error('InvalidArgument', 'The calculated MD5 hash of the key did not match the hash that was provided');
  // A small Buffer shares its memory with others, all of which would be copied to another thread.
  return new Uint8Array(key);
}

function fromBase64(text: string): Buffer | undefined {
  return /^[A-Za-z0-9+/]+={0,2}$/.test(text) ? Buffer.from(text, 'base64') : undefined;
}

const loopbackRanges = [ipRange('127.0.0.0/8'), ipRange('::1')];
const secretHeaders = [customerKeyHeaders[1], sourceKeyHeaders[1]];

/** As in S3, a client's key needs TLS. Unlike in S3, a client on the server's own machine is exempt. */
export function refuseExposedKey(headers: HeaderFields, { isSecure, address }: Client): void {
  if (isSecure || !headers.hasAny(secretHeaders) || loopbackRanges.some((has) => has?.(plainAddress(address)))) return;
  const problem =
    'Requests specifying Server Side Encryption with Customer provided keys must be made over a secure connection';
  throw s3Error('InvalidArgument', problem);
}

type Encrypted = { readonly encryption?: EncryptionInfo | undefined };

/** The response headers that say how an object or a part is encrypted. Those of SSE-C repeat the request's. */
export function encryptionHeaders({ encryption }: Encrypted, request: HeaderFields): Readonly<Record<string, string>> {
  if (encryption === undefined) return {};
  const { kind, kmsKeyId = 'alias/aws/s3', hasBucketKey } = encryption;
  if (kind === 'sse-s3') return { [algorithmHeader]: algorithmNames[kind] };
  if (kind === 'sse-kms')
    return {
      [algorithmHeader]: algorithmNames[kind],
      [keyIdHeader]: kmsKeyId,
      ...(hasBucketKey && { [bucketKeyHeader]: 'true' }),
    };
  const md5 = request.get(customerKeyHeaders[2]);
  return md5 === undefined ? {} : { [customerKeyHeaders[0]]: 'AES256', [customerKeyHeaders[2]]: md5 };
}

/** Works like `encryptionHeaders`, for a new object. Only that response repeats the encryption context. */
export function createdEncryptionHeaders(created: Encrypted, request: HeaderFields): Readonly<Record<string, string>> {
  const context = created.encryption?.context;
  return { ...encryptionHeaders(created, request), ...(context !== undefined && { [contextHeader]: context }) };
}

/** The values for policy conditions. */
export function encryptionValues(encryption: EncryptionInfo | undefined): ConditionValues {
  if (encryption === undefined) return {};
  return {
    's3:x-amz-server-side-encryption': algorithmNames[encryption.kind],
    's3:x-amz-server-side-encryption-aws-kms-key-id': encryption.kmsKeyId,
    's3:x-amz-server-side-encryption-customer-algorithm': encryption.kind === 'sse-c' ? 'AES256' : undefined,
  };
}
