/**
 * The data key encrypts all secrets in the catalog, and the secret between nodes is derived from it. The root key
 * encrypts the data key. So the holder of a root key may know the data key, and replacing the first replaces both:
 *
 * 1. `beginReplacement` encrypts the data key with the new root key, too. Servers can start with either.
 * 2. The first server that starts with the new root key draws a new data key, which only the new root key decrypts. No
 *    other server may run then. It encrypts all secrets again. The old data key is kept for a crash in between.
 * 3. features/sites/group/finish-replacement.ts renews what the old key has exposed, and calls `endReplacement`.
 *
 * docs/design/access.md has the reasons.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { hex, utf8 } from '../../base/bytes.ts';
import { decrypt, deriveKey, encrypt } from '../../base/encryption/cipher.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Random } from '../../base/random.ts';
import { refuseUnexpandedSecret } from '../../contracts/options/unexpanded.ts';
import { parseKeyPolicy } from '../../contracts/policy/policy.ts';
import { isPlaceholder } from '../../contracts/s3/access-key-syntax.ts';
import {
  type AccessKeyRecord,
  accessKeyCodec,
  accessKeyRange,
  changeAccessKey,
  isRefused,
  listAccessKeys,
} from '../catalog/access-keys.ts';
import type { RecordCodec } from '../catalog/codec.ts';
import { allAttachments, allEdges, attachmentCodec, edgeCodec } from '../catalog/records/attachment.ts';
import { type DataKeyRecord, dataKeyCodec, dataKeyKey, type Replacement } from '../catalog/records/data-key.ts';
import { groupCodec, groupKey, groupSecretsLabel } from '../catalog/records/group.ts';
import { asRead, type KeyRange, readRecord, type Stored, scanRecords, transact, unchanged } from '../catalog/stored.ts';
import type { Commit, Kv } from '../kv/kv.ts';
import { SecretBox } from './credentials.ts';

const label = utf8('copyset data key');
const oldKeyLabel = utf8('copyset old data key');
const keyBytes = 32;
const maxReplacedKeys = 100;

export type DataKeyDependencies = { readonly kv: Kv; readonly random: Random };

type OpenOptions = CallOptions & {
  /** A root key that this one replaces stays valid, because other nodes still run with it. */
  readonly keepsOldRootKey?: boolean;
};

/**
 * Returns the data key, and creates it at the first start. Returns undefined if the data key was encrypted with a
 * different root key. In that case the other access keys cannot be used. Rejects with `request.invalid` if the root key
 * has been replaced, or if a different one is only the name of a variable. No other process may open the data key at
 * the same time.
 */
export async function openDataKey(
  { kv, random }: DataKeyDependencies,
  rootSecret: string,
  { keepsOldRootKey = false, ...options }: OpenOptions = {},
): Promise<Uint8Array | undefined> {
  const attempt = async () => {
    const stored = await readRecord(kv, dataKeyCodec, dataKeyKey, options);
    const record = keepsOldRootKey ? undefined : recordForStart(stored?.record, rootSecret, random);
    return { commit: record ? commitOf(stored, record) : {}, value: record ?? stored?.record };
  };
  const record = await transact(kv, attempt, options);
  const dataKey = record && findKey(record, rootSecret)?.dataKey;
  if (dataKey === undefined) {
    await refuseNewPlaceholder(kv, rootSecret, options);
    return refuseReplacedKey(record, rootSecret);
  }
  const sealed = record?.replacement?.oldDataKey;
  const from = sealed && decrypt(dataKey, sealed, oldKeyLabel);
  if (from !== undefined) await reencryptSecrets({ kv, random, from, to: dataKey }, options);
  await updateSecrets({ kv, random }, new SecretBox({ dataKey, rootSecret }), options);
  return dataKey;
}

/** Returns undefined if the record stays as it is. */
function recordForStart(
  record: DataKeyRecord | undefined,
  rootSecret: string,
  random: Random,
): DataKeyRecord | undefined {
  if (record === undefined) return { encrypted: [encryptKey(random.bytes(keyBytes), rootSecret, random)] };
  const found = findKey(record, rootSecret);
  if (found?.isNewest !== true) return undefined;
  const { replacement, replacedRootKeyIds = [] } = record;
  if (replacement === undefined || replacement.oldDataKey !== undefined)
    return record.encrypted.length === 1 ? undefined : { ...record, encrypted: [found.encrypted] };
  const dataKey = random.bytes(keyBytes);
  return {
    ...record,
    encrypted: [encryptKey(dataKey, rootSecret, random)],
    replacement: { ...replacement, oldDataKey: encrypt(dataKey, { text: found.dataKey, label: oldKeyLabel, random }) },
    replacedRootKeyIds: [...replacedRootKeyIds, replacement.rootKeyId].slice(-maxReplacedKeys),
  };
}

/** A store that has already run with this secret may have access keys that no other secret decrypts, so it starts. */
async function refuseNewPlaceholder(kv: Kv, rootSecret: string, options: CallOptions): Promise<void> {
  if (!isPlaceholder(rootSecret)) return;
  const box = new SecretBox({ dataKey: undefined, rootSecret });
  const keys = await listAccessKeys(kv, options);
  if (!keys.some((key) => box.canDecrypt(key.accessKeyId, key.encryptedSecret))) refuseUnexpandedSecret(rootSecret);
}

/** A server with an outdated configuration would otherwise give the old root key full access again. */
function refuseReplacedKey(record: DataKeyRecord | undefined, rootSecret: string): undefined {
  const replaced = [...(record?.replacedRootKeyIds ?? []), record?.replacement?.rootKeyId];
  if (!replaced.includes(rootKeyIdOf(rootSecret))) return undefined;
  throw new CopysetError(
    'request.invalid',
    'This root key has been replaced. Start the server with the new one: check root-secret-key-file, or ' +
      'root-key.json in the data directory',
  );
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

/** Resolves with undefined unless a replacement of the root key has begun and not ended. */
export async function readReplacement(kv: Kv, options: CallOptions = {}): Promise<Replacement | undefined> {
  return (await readRecord(kv, dataKeyCodec, dataKeyKey, options))?.record.replacement;
}

/** Whether a start with this root key would draw a new data key. */
export async function replacesDataKey(kv: Kv, rootSecret: string, options: CallOptions = {}): Promise<boolean> {
  const record = (await readRecord(kv, dataKeyCodec, dataKeyKey, options))?.record;
  if (record?.replacement === undefined || record.replacement.oldDataKey !== undefined) return false;
  return findKey(record, rootSecret)?.isNewest === true;
}

/** The ids of the latest root keys that were replaced together with their data key. */
export async function readReplacedKeyIds(kv: Kv, options: CallOptions = {}): Promise<readonly string[]> {
  return (await readRecord(kv, dataKeyCodec, dataKeyKey, options))?.record.replacedRootKeyIds ?? [];
}

/** Whether this root key was replaced, and has not been made the root key again since. */
export async function isReplacedKey(kv: Kv, rootSecret: string, options: CallOptions): Promise<boolean> {
  const wasReplaced = (await readReplacedKeyIds(kv, options)).includes(rootKeyIdOf(rootSecret));
  return wasReplaced && (await readDataKey(kv, rootSecret, options)) === undefined;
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
 * Also encrypts the data key with the new `rootSecret`. Both root keys then work, until the first start with the new
 * key revokes the old one. The data key stays, so this is only for a root key that is not suspected to be known. A key
 * that was accepted after `runningSecret`, the one with which this process runs, is dropped.
 */
export function acceptRootSecret(
  deps: DataKeyDependencies,
  secret: NewRootSecret,
  options: CallOptions = {},
): Promise<void> {
  return changeRecord(deps.kv, (record) => withRootSecret(record, secret, deps.random), options);
}

/**
 * Works like `acceptRootSecret`, but has the data key replaced as well. If this process still runs with the old root
 * key and names that one, the replacement is withdrawn.
 */
export function beginReplacement(
  { kv, random }: DataKeyDependencies,
  { keepsAdminKeys, ...secret }: NewRootSecret & { readonly keepsAdminKeys: boolean },
  options: CallOptions = {},
): Promise<void> {
  const edit = (record: DataKeyRecord): DataKeyRecord => {
    const { rootKeyId = rootKeyIdOf(secret.runningSecret), oldDataKey } = record.replacement ?? {};
    if (oldDataKey !== undefined) throw new CopysetError('conflict', 'A node is starting. Try again when it is up');
    const isSame = secret.rootSecret === secret.runningSecret && rootKeyId === rootKeyIdOf(secret.rootSecret);
    return {
      ...withRootSecret(record, secret, random),
      replacement: isSame ? undefined : { rootKeyId, keepsAdminKeys },
    };
  };
  return changeRecord(kv, edit, options);
}

/** Forgets the old data key. Does nothing if the data key has not been replaced yet. */
export function endReplacement(kv: Kv, options: CallOptions = {}): Promise<void> {
  const edit = (record: DataKeyRecord) =>
    record.replacement?.oldDataKey === undefined ? record : { ...record, replacement: undefined };
  return changeRecord(kv, edit, options);
}

function withRootSecret(record: DataKeyRecord, secret: NewRootSecret, random: Random): DataKeyRecord {
  const { dataKey, rootSecret, runningSecret } = secret;
  if (dataKey === undefined)
    throw new CopysetError('precondition_failed', 'Start the store with its previous root key, then replace it');
  const current = record.encrypted.slice(0, (findKey(record, runningSecret)?.at ?? 0) + 1);
  const added = rootSecret === runningSecret ? [] : [encryptKey(dataKey, rootSecret, random)];
  return { ...record, encrypted: [...current, ...added] };
}

function changeRecord(kv: Kv, edit: (record: DataKeyRecord) => DataKeyRecord, options: CallOptions): Promise<void> {
  const attempt = async () => {
    const stored = await readRecord(kv, dataKeyCodec, dataKeyKey, options);
    return { commit: commitOf(stored, edit(stored?.record ?? { encrypted: [] })), value: undefined };
  };
  return transact(kv, attempt, options);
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

function commitOf(stored: Stored<DataKeyRecord> | undefined, record: DataKeyRecord): Commit {
  return { expect: [asRead(dataKeyKey, stored)], put: [{ key: dataKeyKey, value: dataKeyCodec.encode(record) }] };
}

/** Re-encrypts with the data key all secrets that were created while that key could not be decrypted. */
async function updateSecrets({ kv, random }: DataKeyDependencies, box: SecretBox, options: CallOptions): Promise<void> {
  for (const { accessKeyId, encryptedSecret } of await listAccessKeys(kv, options)) {
    const updated = box.update(accessKeyId, encryptedSecret, random);
    if (updated !== undefined) await changeAccessKey(kv, accessKeyId, { encryptedSecret: updated }, options);
  }
}

type KeyChange = { readonly kv: Kv; readonly random: Random; readonly from: Uint8Array; readonly to: Uint8Array };

/**
 * Moves all secrets in the catalog from one key to another. A new kind of record with a secret must be added here.
 * It skips the secrets that the old key does not decrypt, so the call can be interrupted and repeated.
 */
async function reencryptSecrets({ kv, random, from, to }: KeyChange, options: CallOptions): Promise<void> {
  const move = (encrypted: Uint8Array, label: Uint8Array) => {
    const text = decrypt(from, encrypted, label);
    return text && encrypt(to, { text, label, random });
  };
  const change = <R>(codec: RecordCodec<R>, key: Uint8Array, edit: (record: R) => R | undefined) => {
    const attempt = async () => {
      const stored = await readRecord(kv, codec, key, options);
      const edited = stored && edit(stored.record);
      const commit = edited ? { expect: [unchanged(stored)], put: [{ key, value: codec.encode(edited) }] } : {};
      return { commit, value: undefined };
    };
    return transact(kv, attempt, options);
  };
  const changeAll = async <R extends { readonly encryptedSecret: Uint8Array }>(
    codec: RecordCodec<R>,
    range: KeyRange,
    idOf: (record: R) => string,
  ) => {
    const edit = (record: R) => {
      const encryptedSecret = move(record.encryptedSecret, utf8(idOf(record)));
      return encryptedSecret && { ...record, encryptedSecret };
    };
    for await (const { key, record } of scanRecords(kv, codec, range, options))
      if (decrypt(from, record.encryptedSecret, utf8(idOf(record))) !== undefined) await change(codec, key, edit);
  };

  await changeAll(accessKeyCodec, accessKeyRange, ({ accessKeyId }) => accessKeyId);
  await changeAll(edgeCodec, allEdges, ({ id }) => id);
  for await (const { key } of scanRecords(kv, attachmentCodec, allAttachments, options)) {
    await change(attachmentCodec, key, ({ edge, ...attachment }) => {
      const encryptedSecret = edge && move(edge.encryptedSecret, utf8(edge.id));
      return encryptedSecret && { ...attachment, edge: { ...edge, encryptedSecret } };
    });
  }
  await change(groupCodec, groupKey, (group) => {
    const encryptedSecrets = move(group.encryptedSecrets, groupSecretsLabel);
    return encryptedSecrets && { ...group, encryptedSecrets };
  });
}

/**
 * Returns the enabled keys and roles that may be full administrators, who can obtain the root key with an invitation or
 * a backup. Conditions and denials are ignored, because they may not apply to some request.
 */
export function adminKeysOf(keys: readonly AccessKeyRecord[]): AccessKeyRecord[] {
  const mayInvite = ({ policy }: AccessKeyRecord) =>
    parseKeyPolicy(policy, { isStored: true }).statements.some(
      ({ effect, actions }) => effect === 'Allow' && actions.has('admin:inviteSite'),
    );
  return keys.filter((key) => !isRefused(key) && mayInvite(key));
}
