import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { compareBytes, hex } from '../../../base/bytes.ts';
import { decodeAddress } from '../../../contracts/storage/block-address.ts';
import { partitionOf } from '../../../contracts/storage/block-name.ts';
import { BlockIndex, type IndexQuery, partitionAt } from './block-index.ts';
import { type IndexRecord, RecordList, recordsIn } from './format.ts';
import { IndexBuilder } from './index-builder.ts';

/** Addresses that are close to each other: in all partitions, in one, and equal but for the last byte. */
const address = fc
  .tuple(fc.constantFrom(0, 1, 0x7f, 0xff), fc.nat(255), fc.nat(3), fc.nat(3))
  .map(([first, second, third, last]) => {
    const bytes = new Uint8Array(36);
    bytes.set([first, second, third]);
    bytes[35] = last;
    return bytes;
  });

const record: fc.Arbitrary<IndexRecord> = fc.record({
  kind: fc.constant('put'),
  address,
  segment: fc.nat(9),
  position: fc.nat(99).map((units) => units * 64),
  storedBytes: fc.nat(9999),
  sequence: fc.nat(2 ** 48 - 1),
  writtenAtMs: fc.nat(2 ** 48 - 1),
  stale: fc.nat(9),
});

/** These records have only four addresses, so their bin is divided down to the last digit. */
const crowded = record.map((each) => ({ ...each, address: each.address.slice().fill(0, 0, 3) }));

const changes = fc.array(fc.oneof(record, address), { maxLength: 300 });

/** So small that the tests split and remove leaves. */
const recordsPerLeaf = 3;

/** The index and a map after the same changes: a record is set, an address deleted. */
function applied(list: readonly (IndexRecord | Uint8Array)[]) {
  const index = new BlockIndex(recordsPerLeaf);
  const model = new Map<string, IndexRecord>();
  for (const change of list) {
    if (change instanceof Uint8Array) {
      index.delete(change);
      model.delete(hex(change));
    } else {
      index.set(change);
      model.set(hex(change.address), change);
    }
  }
  const sorted = [...model.values()].sort((left, right) => compareBytes(left.address, right.address));
  return { index, model, sorted };
}

function ascending(index: BlockIndex, query?: IndexQuery): IndexRecord[] {
  return [...index.runs(query)].flatMap((run) => [...recordsIn(run)]);
}

describe('the index', () => {
  test('finds and lists like a sorted map', async () => {
    await fc.assert(
      fc.property(changes, address, (list, other) => {
        const { index, model, sorted } = applied(list);
        expect(ascending(index)).toEqual(sorted);
        for (const key of [other, ...sorted.map((each) => each.address)]) {
          expect(index.get(key)).toEqual(model.get(hex(key)));
        }
      }),
    );
  });

  test('lists after an address, and one partition', async () => {
    await fc.assert(
      fc.property(changes, address, fc.nat(1023), (list, after, partition) => {
        const { index, sorted } = applied(list);
        const behind = sorted.filter((each) => compareBytes(each.address, after) > 0);
        expect(ascending(index, { after })).toEqual(behind);
        const number = sorted[0] === undefined ? partition : partitionAt(sorted[0].address);
        const inPartition = (each: IndexRecord) => partitionAt(each.address) === number;
        expect(ascending(index, { partition: number })).toEqual(sorted.filter(inPartition));
        expect(ascending(index, { after, partition: number })).toEqual(behind.filter(inPartition));
      }),
    );
  });

  test('is the same if it is built from all records at once, in any order', async () => {
    await fc.assert(
      fc.property(
        fc.uniqueArray(fc.oneof(record, crowded), {
          selector: ({ sequence }) => sequence,
          maxLength: 200,
          size: 'max',
        }),
        (records) => {
          const { index } = applied(records.toSorted((left, right) => left.sequence - right.sequence));
          const lists = [0, 1, 2].map((rest) => {
            const list = new RecordList();
            for (const [at, each] of records.entries()) if (at % 3 === rest) list.add(each);
            return list.bytes;
          });
          const olderPuts = ({ address: key }: IndexRecord) =>
            records.filter((each) => compareBytes(each.address, key) === 0).length - 1;
          const expected = ascending(index).map((each) => ({ ...each, stale: olderPuts(each) }));
          const builder = new IndexBuilder(recordsPerLeaf);
          for (const list of lists) Array.from(builder.add(list));
          Array.from(builder.sort());
          expect(ascending(builder.index())).toEqual(expected);
        },
      ),
    );
  });

  test('a scan meets every record that stays exactly once, although the index changes', async () => {
    await fc.assert(
      fc.property(fc.array(record, { minLength: 30 }), fc.array(record, { minLength: 30 }), (records, later) => {
        const { index, model, sorted } = applied(records);
        const [met, added]: [string[], IndexRecord[]] = [[], [...later]];
        for (const run of index.runs()) {
          for (const each of recordsIn(run)) met.push(hex(each.address));
          for (const each of added.splice(0, 3)) index.set(each);
        }
        expect(met.filter((key) => model.has(key))).toEqual(sorted.map((each) => hex(each.address)));
      }),
    );
  });

  test('stays sorted while its leaves become empty', async () => {
    await fc.assert(
      fc.property(fc.array(record, { minLength: 60, maxLength: 120 }), changes, (records, later) => {
        const { index, sorted } = applied([...records, ...records.slice(10).map((each) => each.address), ...later]);
        expect(ascending(index)).toEqual(sorted);
        expect(sorted.map((each) => index.get(each.address))).toEqual(sorted);
      }),
    );
  });

  test('has the partitions of the names', async () => {
    await fc.assert(
      fc.property(address, (key) => {
        expect(partitionAt(key)).toBe(partitionOf(decodeAddress(key).name));
      }),
    );
  });
});
