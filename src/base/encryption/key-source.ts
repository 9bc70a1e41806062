/**
 * A source of the keys that wrap the content keys of objects. The local key ring and a key service implement it.
 *
 * Guarantees
 * - `find` returns the key that `current` has returned with the same name and id, also after a rotation.
 * - An id reveals nothing about its key, so it can be stored with the object.
 * - Errors: `request.invalid` with `details.what` set to `key-name` (there is no such key) or `key-version` (the key
 *   no longer decrypts), `access.denied` (the service refuses), and `key.unavailable`.
 */
import type { CallOptions } from '../async/abort.ts';
import { CopysetError } from '../errors.ts';

/** `key` has 32 bytes. */
export type WrappingKey = { readonly id: string; readonly key: Uint8Array };

export type KeySource = {
  /** Returns the key for new objects. */
  current(name: string, options?: CallOptions): Promise<WrappingKey>;
  find(name: string, id: string, options?: CallOptions): Promise<Uint8Array>;
};

/** The key of SSE-S3, and of SSE-KMS requests that name none. */
export const defaultKeyName = 'copyset';

/** A name is safe to use in the path of a URL. */
export function isKeyName(text: string): boolean {
  return /^\w[\w.-]{0,127}$/.test(text);
}

/** This is the limit of AWS KMS. The whole id is stored with each object. */
const maxKeyIdLength = 2048;

/**
 * Returns the name in a key id of AWS KMS, which is `NAME`, `alias/NAME`, or an ARN that ends in `key/NAME` or
 * `alias/NAME`. The form `arn:aws:kms:NAME` comes from MinIO.
 */
export function keyNameOf(kmsKeyId: string | undefined): string {
  if ((kmsKeyId?.length ?? 0) > maxKeyIdLength) throw noSuchKey(`A key id has at most ${maxKeyIdLength} characters`);
  const name = kmsKeyId?.replace(/^arn:[\w-]+:kms:([\w-]*:\w*:(key|alias)\/)?|^alias\//, '') ?? defaultKeyName;
  if (name === 'aws/s3') return defaultKeyName;
  if (isKeyName(name)) return name;
  throw noSuchKey('The key id must be a name, alias/NAME, or an ARN that ends in key/NAME');
}

export function noSuchKey(message: string): CopysetError {
  return new CopysetError('request.invalid', message, { details: { what: 'key-name' } });
}
