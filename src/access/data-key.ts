/**
 * The data key encrypts the secrets of all access keys, and the root key encrypts the data key. So the root key can be
 * replaced without changing the other keys.
 */

import type { CallOptions } from '../base/async/abort.ts';
import { hex, utf8 } from '../base/bytes.ts';
import { CopysetError } from '../base/errors.ts';
import type { Random } from '../base/random.ts';
import { changeAccessKey, listAccessKeys } from '../catalog/access-keys.ts';
import { type DataKeyRecord, dataKeyCodec, dataKeyKey } from '../catalog/records/data-key.ts';
import { asRead, readRecord, type Stored, transact } from '../catalog/stored.ts';
import { decrypt, deriveKey, encrypt } from '../encryption/cipher.ts';
import type { Kv } from '../kv/kv.ts';
import { SecretBox } from './credentials.ts';

const label = utf8('copyset data key');

export type DataKeyParts = { readonly kv: Kv; readonly random: Random };

/**
 * Returns the data key, and creates it at the first start. Returns undefined if the data key was encrypted with a
 * different root key. In that case the other access keys cannot be used. With `keepsOldRootKey`, a root key that this
 * one replaces stays valid, because other nodes still run with it.
 */
export async function openDataKey(
  { kv, random }: DataKeyParts,
  rootSecret: string,
  { keepsOldRootKey = false, ...options }: CallOptions & { readonly keepsOldRootKey?: boolean } = {},
): Promise<Uint8Array | undefined> {
  const dataKey = await transact(
    kv,
    async () => {
      const stored = await readRecord(kv, dataKeyCodec, dataKeyKey, options);
      const found = stored && findKey(stored.record, rootSecret);
      if (stored !== undefined && (found?.isNewest !== true || keepsOldRootKey))
        return { commit: {}, value: found?.dataKey };
      if (stored?.record.encrypted.length === 1) return { commit: {}, value: found?.dataKey };
      const value = found?.dataKey ?? random.bytes(32);
      // Store the data key under this root key only, so that a replaced root key can no longer decrypt it.
      return { commit: replacement(stored, [found?.encrypted ?? encryptKey(value, rootSecret, random)]), value };
    },
    options,
  );
  if (dataKey !== undefined) await updateSecrets({ kv, random }, new SecretBox({ dataKey, rootSecret }), options);
  return dataKey;
}

/** Reads the data key without writing. Returns undefined if there is none, or if a different root key encrypted it. */
export async function readDataKey(
  kv: Pick<Kv, 'get'>,
  rootSecret: string,
  options: CallOptions = {},
): Promise<Uint8Array | undefined> {
  const stored = await readRecord(kv, dataKeyCodec, dataKeyKey, options);
  return stored && findKey(stored.record, rootSecret)?.dataKey;
}

/** Whether a root key is being replaced, so that two different ones are valid. */
export async function hasTwoRootKeys(kv: Kv, options: CallOptions = {}): Promise<boolean> {
  return ((await readRecord(kv, dataKeyCodec, dataKeyKey, options))?.record.encrypted.length ?? 0) > 1;
}

/** Whether a newer root key has been accepted in place of this one. */
export async function isBeingReplaced(kv: Kv, rootSecret: string, options: CallOptions = {}): Promise<boolean> {
  const stored = await readRecord(kv, dataKeyCodec, dataKeyKey, options);
  return (stored && findKey(stored.record, rootSecret))?.isNewest === false;
}

/** Tells root keys apart without revealing them. */
export function rootKeyIdOf(rootSecret: string): string {
  return hex(deriveKey(rootSecret, 'copyset root key id v1').subarray(0, 8));
}

type NewRootSecret = {
  readonly dataKey: Uint8Array | undefined;
  readonly rootSecret: string;
  readonly runningSecret: string;
};

/**
 * Prepares a root key rotation by also encrypting the data key with the new `rootSecret`. Both root keys then work,
 * until the first start with the new key revokes the old one. A key that was accepted after `runningSecret`, the one
 * with which this process runs, is dropped.
 */
export async function acceptRootSecret(
  { kv, random }: DataKeyParts,
  { dataKey, rootSecret, runningSecret }: NewRootSecret,
  options: CallOptions = {},
): Promise<void> {
  if (dataKey === undefined)
    throw new CopysetError('precondition_failed', 'Start the store with its previous root key, then replace it');
  await transact(
    kv,
    async () => {
      const stored = await readRecord(kv, dataKeyCodec, dataKeyKey, options);
      const running = stored && findKey(stored.record, runningSecret);
      const current = stored?.record.encrypted.slice(0, (running?.at ?? 0) + 1) ?? [];
      return { commit: replacement(stored, [...current, encryptKey(dataKey, rootSecret, random)]), value: undefined };
    },
    options,
  );
}

function findKey({ encrypted: all }: DataKeyRecord, rootSecret: string) {
  const key = deriveKey(rootSecret, 'copyset data key v1');
  for (const [at, encrypted] of all.entries()) {
    const dataKey = decrypt(key, encrypted, label);
    if (dataKey !== undefined) return { dataKey, encrypted, at, isNewest: at === all.length - 1 };
  }
  return undefined;
}

function encryptKey(dataKey: Uint8Array, rootSecret: string, random: Random): Uint8Array {
  return encrypt(deriveKey(rootSecret, 'copyset data key v1'), { text: dataKey, label, random });
}

function replacement(stored: Stored<DataKeyRecord> | undefined, encrypted: readonly Uint8Array[]) {
  const put = [{ key: dataKeyKey, value: dataKeyCodec.encode({ ...stored?.record, encrypted }) }];
  return { expect: [asRead(dataKeyKey, stored)], put };
}

/** Re-encrypts with the data key all secrets that earlier versions encrypted directly with the root key. */
async function updateSecrets({ kv, random }: DataKeyParts, box: SecretBox, options: CallOptions): Promise<void> {
  for (const { accessKeyId, encryptedSecret } of await listAccessKeys(kv, options)) {
    const updated = box.update(accessKeyId, encryptedSecret, random);
    if (updated !== undefined) await changeAccessKey(kv, accessKeyId, { encryptedSecret: updated }, options);
  }
}
