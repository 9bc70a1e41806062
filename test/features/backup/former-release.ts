/** Gives a repository in memory the layout of level 11, for cases that the stored examples of the releases lack. */
import { deflateRawSync } from 'node:zlib';
import { present } from '../../../src/base/assert.ts';
import { concatBytes, utf8 } from '../../../src/base/bytes.ts';
import { PackBuilder } from '../../../src/features/backup/repository/pack.ts';
import { Keys } from '../../../src/features/backup/repository/seal.ts';
import { isNoteKey, repositoryCodec } from '../../../src/features/backup/repository-record.ts';
import { snapshotCodec } from '../../../src/features/backup/snapshot.ts';
import type { Source } from '../../../src/features/backup/write-access.ts';
import { rangeOf } from '../../../src/store/catalog/codec.ts';
import { type Backups, secret } from './in-memory.ts';

const keys = new Keys(secret);
const header = concatBytes(utf8('CSB'), Uint8Array.of(11), keys.id);

/** Also makes the catalogs of the stores forget what that release did not record. The local index stays. */
export async function asFormerRelease(backups: Backups, stores: readonly Source[] = [backups.source]): Promise<void> {
  const { files } = backups;
  const { documents, packs, index } = backups.open();
  await packs.refresh({});
  const reader = packs.reader({});
  for (const { id, bytes } of index.packs) {
    const builder = new PackBuilder(keys.of(`packs/${id}`));
    for (const { name } of present(await packs.readIndex(id, bytes, {}), 'an index').entries)
      builder.add(name, present(await reader.read(name), 'a block'));
    await files.put(`packs/${id}`, builder.finish().pieces, {});
  }
  for (const { id } of index.packs) await files.delete(packs.nameOf(id), {});
  for (const folder of ['repository', 'pending'] as const)
    for (const name of (await documents.list(folder, {})).keys()) await documents.delete(name, {});
  for (const folder of ['snapshots', 'catalog', 'retired'] as const)
    for (const name of (await documents.list(folder, {})).keys()) {
      let content = present((await documents.read(name, {})).content, 'a document');
      if (folder === 'snapshots')
        content = snapshotCodec.encode({ ...snapshotCodec.decode(content), series: undefined });
      const pieces = [header, ...keys.of(name).seal(deflateRawSync(content), 0, header)];
      for (const suffix of ['.1', '.2']) await files.put(name + suffix, pieces, {});
    }
  for (const { kv } of stores)
    for (const { key, value } of (await kv.range({ ...rangeOf('repository'), limit: 100 })).entries) {
      if (isNoteKey(key)) await kv.commit({ delete: [key] });
      else {
        const record = { ...repositoryCodec.decode(value), id: undefined, series: undefined };
        await kv.commit({ put: [{ key, value: repositoryCodec.encode(record) }] });
      }
    }
}
