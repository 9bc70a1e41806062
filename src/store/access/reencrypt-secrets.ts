/** Moves all secrets in the catalog from one key to another. A new kind of record with a secret must be added here. */
import type { CallOptions } from '../../base/async/abort.ts';
import { utf8 } from '../../base/bytes.ts';
import { decrypt, encrypt } from '../../base/encryption/cipher.ts';
import type { Random } from '../../base/random.ts';
import type { RecordCodec } from '../catalog/codec/record.ts';
import { accessKeyCodec, accessKeyRange } from '../catalog/records/access-key.ts';
import { allAttachments, attachmentCodec } from '../catalog/records/attachment.ts';
import { allEdges, edgeCodec } from '../catalog/records/edge.ts';
import { groupCodec, groupKey, groupSecretsLabel } from '../catalog/records/group.ts';
import { type KeyRange, readRecord, scanRecords, transact, unchanged } from '../catalog/stored.ts';
import type { Kv } from '../kv/kv.ts';

type Change = { readonly kv: Kv; readonly random: Random; readonly from: Uint8Array; readonly to: Uint8Array };

/** Leaves the secrets alone that the old key does not decrypt, so the call can be interrupted and repeated. */
export async function reencryptSecrets({ kv, random, from, to }: Change, options: CallOptions): Promise<void> {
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
