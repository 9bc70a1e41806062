/**
 * Each encrypted object has a random *content key*. Its record stores that key wrapped by another one, which comes from
 * the key ring, from the key service, or with SSE-C from the client. See docs/design/access.md.
 */

import { present } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { utf8 } from '../../../base/bytes.ts';
import { decrypt, encrypt } from '../../../base/encryption/cipher.ts';
import type { KeyRing } from '../../../base/encryption/key-ring.ts';
import { keyNameOf } from '../../../base/encryption/key-source.ts';
import { currentKey } from '../../../base/encryption/master-keys.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { BucketRecord } from '../../catalog/records/bucket.ts';
import type { EncryptionRecord } from '../../catalog/records/encryption.ts';
import { recordKeyUse } from '../../catalog/used-keys.ts';
import type { ObjectContext } from '../context.ts';
import {
  type CustomerKey,
  type EncryptionInfo,
  type EncryptionRequest,
  encryptionInfo,
  requireCustomerKey,
} from './encryption.ts';

type KeyContext = Pick<ObjectContext, 'kv' | 'random' | 'keys'>;

/** A content key, and what the catalog stores about it. */
export type ContentKey = { readonly key: Uint8Array; readonly record: EncryptionRecord };

/** Applies the bucket's default. Returns undefined if the object is not to be encrypted. */
export function chooseEncryption(
  { encryption: usual }: BucketRecord,
  asked: EncryptionRequest | undefined,
): EncryptionRequest | undefined {
  if (asked?.kind === 'sse-c' && usual?.blocksCustomerKeys === true)
    throw new CopysetError('access.denied', 'the bucket does not accept new objects with SSE-C');
  if (asked?.kind === 'sse-kms') return { ...asked, hasBucketKey: asked.hasBucketKey ?? usual?.hasBucketKey };
  if (asked !== undefined || usual?.kind === undefined) return asked;
  return { kind: usual.kind, kmsKeyId: usual.kmsKeyId, hasBucketKey: usual.hasBucketKey };
}

/** Wraps `key`, or a new content key, as the request asks. Afterwards the record may be committed. */
export function wrapContentKey(
  context: KeyContext,
  request: EncryptionRequest,
  { key = context.random.bytes(32), signal }: CallOptions & { readonly key?: Uint8Array | undefined },
): Promise<ContentKey> {
  const wrap = () => wrapWithCurrentKey(context, request, key, { signal });
  // After a conflict with a rotation, the key ring has the new file.
  return wrap().catch((error: unknown) => (isCopysetError(error, 'conflict') ? wrap() : Promise.reject(error)));
}

async function wrapWithCurrentKey(
  context: KeyContext,
  request: EncryptionRequest,
  key: Uint8Array,
  { signal }: CallOptions,
): Promise<ContentKey> {
  const { wrapping, ...ids } = await currentWrappingKey(context, request, { signal });
  const wrappedKey = encrypt(wrapping, { text: key, label: labelOf(request), random: context.random });
  const record: EncryptionRecord = { ...present(encryptionInfo(request), 'the encryption'), ...ids, wrappedKey };
  const ring = record.masterKeyId === undefined ? undefined : context.keys?.ring;
  const check = async (recorded: readonly string[]) => ring && checkUnrecordedKey(ring, record, recorded);
  await recordKeyUse(context.kv, [{ encryption: record }], { signal, check });
  return { key, record };
}

/** With a key service, the key ring is used only for SSE-S3. */
async function currentWrappingKey({ keys }: KeyContext, request: EncryptionRequest, options: CallOptions) {
  if (request.kind === 'sse-c') return { wrapping: present(request.customerKey, "the client's key") };
  const name = keyNameOf(request.kmsKeyId);
  if (keys?.service !== undefined && (request.kind === 'sse-kms' || keys.ring === undefined)) {
    const { id, key } = await keys.service.current(name, options);
    return { wrapping: key, serviceKeyId: id };
  }
  if (keys?.ring === undefined)
    throw new CopysetError('unsupported', 'SSE-S3 and SSE-KMS need a server with master-key-file or kms-url');
  const { id, key } = await keys.ring.current(name);
  return { wrapping: key, masterKeyId: id };
}

/** Throws unless the record's master key may be added to the `recorded` keys, which the store needs. */
async function checkUnrecordedKey(ring: KeyRing, record: EncryptionRecord, recorded: readonly string[]): Promise<void> {
  const file = await ring.reread();
  // The ring caches its file. A rewrap may have retired the key since, and the operator may be about to destroy it.
  if (currentKey(file).id !== record.masterKeyId)
    throw new CopysetError('conflict', 'The master key has just been rotated. Try again.');
  // A server with an unrelated master key would write objects that the other servers cannot read.
  if (recorded.length === 0 || file.keys.some(({ id }) => recorded.includes(id))) return;
  throw new CopysetError('key.unavailable', `the master key file has none of this store's keys: ${recorded.join()}`);
}

/** Returns undefined if the object is not encrypted. The errors are those of SSE-C in store.ts and of key-source.ts. */
export async function openContentKey(
  context: Pick<KeyContext, 'keys'>,
  record: EncryptionRecord | undefined,
  options: CallOptions & CustomerKey,
): Promise<Uint8Array | undefined> {
  requireCustomerKey(record, options);
  if (record === undefined) return undefined;
  const wrapping = options.customerKey ?? (await findWrappingKey(context, record, { signal: options.signal }));
  const key = decrypt(wrapping, record.wrappedKey, labelOf(record));
  if (key !== undefined) return key;
  if (record.kind === 'sse-c') throw new CopysetError('access.denied', 'the object is encrypted with another key');
  throw new CopysetError('format.damaged', 'the content key of the object cannot be decrypted');
}

/** Works like `openContentKey`, for an upload. As in S3, another key than at its creation makes a request invalid. */
export function openUploadKey(
  context: Pick<KeyContext, 'keys'>,
  record: EncryptionRecord | undefined,
  options: CallOptions & CustomerKey,
): Promise<Uint8Array | undefined> {
  return openContentKey(context, record, options).catch((error: unknown) => {
    if (record?.kind !== 'sse-c' || !isCopysetError(error, 'access.denied')) throw error;
    const message = 'The provided encryption parameters did not match the ones used originally.';
    throw new CopysetError('request.invalid', message, { details: { what: 'customer-key' } });
  });
}

function findWrappingKey({ keys }: Pick<KeyContext, 'keys'>, record: EncryptionRecord, options: CallOptions) {
  const { masterKeyId, serviceKeyId = '', kmsKeyId } = record;
  const source = masterKeyId === undefined ? keys?.service : keys?.ring;
  if (source !== undefined) return source.find(keyNameOf(kmsKeyId), masterKeyId ?? serviceKeyId, options);
  const option = masterKeyId === undefined ? 'kms-url' : 'master-key-file';
  throw new CopysetError('key.unavailable', `the object is encrypted, and this server has no ${option}`);
}

/** The label does not name the object, because restores and rejoins move records to other buckets without any key. */
function labelOf({ kind, kmsKeyId = '', context = '' }: EncryptionInfo): Uint8Array {
  return utf8(JSON.stringify(['copyset content key v1', kind, kmsKeyId, context]));
}
