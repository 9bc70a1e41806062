import fc from 'fast-check';
import { expect, test } from 'vitest';
import type { PooledBuffer } from '../../store/object/store.ts';
import { joinTinyPieces } from './tiny-pieces.ts';

/** Joins pieces of these sizes, and stops after `limit` results. */
async function join(sizes: readonly number[], limit = Infinity) {
  const sent = sizes.map((size, at) => Buffer.alloc(size, at));
  let unreleased = 0;
  async function* pieces(): AsyncGenerator<PooledBuffer> {
    for (const bytes of sent) {
      unreleased += 1;
      yield { bytes, release: () => void unreleased-- };
    }
  }
  const received: Uint8Array[] = [];
  for await (const piece of joinTinyPieces(pieces())) {
    received.push(piece.bytes);
    piece.release();
    if (received.length >= limit) break;
  }
  return { sent, received, unreleased };
}

test('a body in pieces of one byte becomes a few pieces', async () => {
  expect((await join(Array.from({ length: 100_000 }, () => 1))).received.length).toBeLessThan(80);
});

test('the bytes stay the same, and every piece is released even if the reader stops early', async () => {
  const sizes = fc.array(fc.oneof(fc.nat(1100), fc.nat(3)), { minLength: 100, maxLength: 300 });
  const property = fc.asyncProperty(sizes, fc.integer({ min: 60, max: 90 }), async (each, limit) => {
    const { sent, received, unreleased } = await join(each);
    expect(Buffer.concat(received).equals(Buffer.concat(sent))).toBe(true);
    expect([unreleased, (await join(each, limit)).unreleased]).toEqual([0, 0]);
  });
  await fc.assert(property);
});
