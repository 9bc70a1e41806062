/** The records of a catalog of format level 6, for the tests of the mechanism that migrates them. */
import { globSync, readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { compareBytes, concatBytes, hex, utf8 } from '../../src/base/bytes.ts';
import type { StoreId } from '../../src/contracts/storage/ids.ts';
import { storeCodec, storeKey } from '../../src/store/catalog/records/store-entry.ts';
import type { Kv, Put } from '../../src/store/kv/kv.ts';
import { Fields, listOf, uint } from '../../src/store/migrations/records/tags.ts';

export const earlierStoreId = '0123456789abcdef' as StoreId;
const bucketId = Buffer.from('00112233445566ff', 'hex');

function recordOf(fields: Readonly<Record<number, Uint8Array>>): Uint8Array {
  const record = new Fields(Uint8Array.of(1));
  for (const [tag, bytes] of Object.entries(fields)) record.set(Number(tag), bytes);
  return record.encode();
}

/**
 * In key order. The bucket has no MD5 ETags, which a second mapping would turn on. The versions all change, the bound
 * of the stamps moves, and the cursor is dropped.
 */
export function earlierRecords(objects: number): Put[] {
  const store = { id: earlierStoreId, createdAtMs: 1, hashAlgorithm: 0x1e, copies: 1, formatLevel: 6 };
  const [none, one] = [uint(0), uint(1)];
  const bucket = recordOf({ 1: bucketId, 2: utf8('runs'), 3: one, 4: one, 5: one, 6: uint(2 ** 20), 7: uint(2) });
  const versions = Array.from({ length: objects }, (_, at) => {
    const name = utf8(`step-${at}`);
    const identity = { 1: name, 2: one, 3: none, 4: none, 5: one, 6: none, 7: one };
    const content = { 8: uint(7), 9: utf8('etag'), 10: one, 11: listOf([]), 14: listOf([uint(5), uint(2)]) };
    const tail = Buffer.from('00fffffffffffffffe0000', 'hex');
    return {
      key: concatBytes(utf8('O'), bucketId, name, tail),
      value: recordOf({ ...identity, ...content, 16: listOf([]) }),
    };
  });
  return [
    { key: storeKey, value: storeCodec.encode(store) },
    { key: utf8('Bruns'), value: bucket },
    { key: utf8('Kgc'), value: recordOf({ 1: one }) },
    { key: utf8('R'), value: recordOf({ 1: uint(9) }) },
    ...versions,
  ].toSorted((left, right) => compareBytes(left.key, right.key));
}

export function linesOf(records: readonly Put[]): string[] {
  return records.map(({ key, value }) => `${hex(key)} ${hex(value)}`);
}

/** Returns all records except the leases, in the form of `linesOf`. */
export async function linesIn(kv: Pick<Kv, 'range'>): Promise<string[]> {
  const lines: string[] = [];
  for (let from = utf8('B'), more = true; more;) {
    const page = await kv.range({ from, limit: 1_000 });
    lines.push(...linesOf(page.entries));
    from = concatBytes(page.entries.at(-1)?.key ?? from, Uint8Array.of(0));
    more = page.more;
  }
  return lines;
}

/** Works like `linesIn` for the catalog that a migration has kept in the data directory. */
export function keptLines(directory: string): string[] {
  const [path = `${directory}/no kept catalog`] = globSync(`${directory}/catalog-level-*.gz`);
  const text = gunzipSync(readFileSync(path)).toString();
  return text.split('\n').filter((line) => line !== '' && !line.startsWith(hex(utf8('A'))));
}
