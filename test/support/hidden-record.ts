import { assert, present } from '../../src/base/assert.ts';
import { asBuffer } from '../../src/base/bytes.ts';
import { type RecordKind, rangeOf } from '../../src/store/catalog/codec.ts';
import type { Kv } from '../../src/store/kv/kv.ts';
import { MemoryKv } from '../../src/store/kv/memory/memory-kv.ts';
import { databaseOf } from './memory-storage.ts';

/**
 * Acts like a damaged key in a catalog in memory: reads miss the record, and only a verification notices. It takes the
 * first record of the kind whose key contains `name`. The returned function repairs the damage.
 */
export async function hideRecord(kv: Kv, kind: RecordKind, name = ''): Promise<() => Promise<void>> {
  const database = databaseOf(kv);
  assert(database instanceof MemoryKv, 'the catalog is in memory');
  const { entries } = await kv.range({ ...rangeOf(kind), limit: 1000 });
  const { key, value } = present(
    entries.find((entry) => asBuffer(entry.key).includes(name)),
    'the record to hide',
  );
  database.file.problems = ['a record fails its checksum'];
  await kv.commit({ delete: [key] });
  return async () => {
    await kv.commit({ put: [{ key, value }] });
    database.file.problems = [];
  };
}
