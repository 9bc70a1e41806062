/** Above 2²¹ records in a partition, the keys by which they are sorted have fewer bits of the address. */
import { expect, test } from 'vitest';
import { BlockIndex } from './block-index.ts';
import { RecordList } from './format.ts';

test('the index is built from three million records of one partition', () => {
  const count = 3_000_000;
  const list = new RecordList();
  const frame = { kind: 'put', segment: 1, position: 0, storedBytes: 1, writtenAtMs: 0 } as const;
  const key = Buffer.alloc(36);
  for (let sequence = 0; sequence < count; sequence++) {
    // An odd factor gives every number another address.
    key.writeUInt32BE(Math.imul(sequence, 0x9e3779b1) >>> 0, 2);
    list.add({ ...frame, address: key, sequence });
  }
  let [ascending, previous] = [0, -1];
  new BlockIndex([list.bytes]).forEach((bytes, at) => {
    if (bytes.readUInt32BE(at + 2) > previous) ascending += 1;
    previous = bytes.readUInt32BE(at + 2);
  });
  expect(ascending).toBe(count);
});
