/**
 * Records which master keys the store's objects need. A server with the wrong master key file can then say so, before a
 * client finds out.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Expectation, Kv } from '../kv/kv.ts';
import { decodeOnce, defineRecord, keyOf, listField, optional, required, textField, uintField } from './codec.ts';
import type { EncryptionRecord } from './records/encryption.ts';
import { asRead, readRecord, transact, unchanged } from './stored.ts';

/** This record exists once the store has used encryption. It lists the master keys that its objects may need. */
export const usedKeysCodec = decodeOnce(
  defineRecord('used master keys', 1, {
    masterKeyIds: required(1, listField(textField)),
    /** A rewrap is checking whether these are still needed. A write that uses one adds it to the first list again. */
    retiringIds: optional(2, listField(textField)),
    /** How many rewraps have begun. */
    rewraps: optional(3, uintField),
  }),
);
export const usedKeysKey = keyOf('usedKeys');

export async function readUsedKeys(kv: Kv, options: CallOptions = {}): Promise<readonly string[]> {
  return idsIn((await readRecord(kv, usedKeysCodec, usedKeysKey, options))?.record);
}

type UsedKeys = ReturnType<typeof usedKeysCodec.decode>;

function idsIn(record: UsedKeys | undefined): string[] {
  return [...new Set([...(record?.masterKeyIds ?? []), ...(record?.retiringIds ?? [])])];
}

/** Changes the record if there is one, and resolves with the new record. */
export function changeUsedKeys(
  kv: Kv,
  change: (record: UsedKeys) => UsedKeys,
  options: CallOptions,
): Promise<UsedKeys | undefined> {
  const attempt = async () => {
    const stored = await readRecord(kv, usedKeysCodec, usedKeysKey, options);
    const value = stored && change(stored.record);
    const put = value === undefined ? [] : [{ key: usedKeysKey, value: usedKeysCodec.encode(value) }];
    return { commit: { expect: [asRead(usedKeysKey, stored)], put }, value };
  };
  return transact(kv, attempt, options);
}

type Use = CallOptions & {
  /** Called with the recorded ids before one is added. It may throw to refuse that. */
  readonly check?: (recorded: readonly string[]) => Promise<void>;
};

/**
 * Call this before encrypted versions or uploads are committed. Without encrypted records, it does nothing. The
 * returned expectations fail once a rewrap has begun. A commit outside a write session needs them, because the rewrap
 * does not wait for it, and its scan could miss the records.
 */
export async function recordKeyUse(
  kv: Kv,
  records: readonly { readonly encryption?: EncryptionRecord | undefined }[],
  { check, ...options }: Use = {},
): Promise<Expectation[]> {
  if (records.every(({ encryption }) => encryption === undefined)) return [];
  const needed = records.flatMap(({ encryption }) => encryption?.masterKeyId ?? []);
  const read = () => readRecord(kv, usedKeysCodec, usedKeysKey, options);
  const known = await read();
  if (known !== undefined && needed.every((id) => known.record.masterKeyIds.includes(id))) return [unchanged(known)];
  const attempt = async () => {
    const stored = await read();
    const recorded = stored?.record.masterKeyIds ?? [];
    await check?.(idsIn(stored?.record));
    const value = usedKeysCodec.encode({ ...stored?.record, masterKeyIds: [...new Set([...recorded, ...needed])] });
    return { commit: { expect: [asRead(usedKeysKey, stored)], put: [{ key: usedKeysKey, value }] }, value };
  };
  return [{ kind: 'value', key: usedKeysKey, value: await transact(kv, attempt, options) }];
}
