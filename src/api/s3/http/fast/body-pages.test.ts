/**
 * A body that is received at the right offset within its pages is written with direct I/O without a copy. This tests
 * the offsets.
 */
import { describe, expect, test, vi } from 'vitest';
import { startTestS3Api } from '../../../../../test/support/s3-api.ts';
import { blockPageOffset, pageOffsetOf } from '../../../../base/aligned-memory.ts';
import { totalBytes } from '../../../../base/bytes.ts';
import { libc, pageBytes } from '../../../../base/libc.ts';
import { seededRandom } from '../../../../base/random.ts';

describe.runIf(libc !== undefined)('a large body', () => {
  test('is received with each block aligned as volumes write it', async () => {
    await using s3Api = await startTestS3Api({ httpServer: 'fast' });
    const seal = vi.spyOn(s3Api.storage.context.blocks, 'seal');
    const body = seededRandom(1).bytes(20 * 2 ** 20);
    expect((await s3Api.put('/bucket/large', body, [])).status).toBe(200);
    const blocks = seal.mock.calls.map(([pieces]) => pieces).filter((pieces) => totalBytes(pieces) >= 2 ** 20);
    expect(blocks.length).toBeGreaterThan(1);
    for (const pieces of blocks) {
      let [at, fitting] = [0, 0];
      for (const piece of pieces) {
        if (pageOffsetOf(piece) === (blockPageOffset + at) % pageBytes) fitting += piece.byteLength;
        at += piece.byteLength;
      }
      expect(fitting / at).toBeGreaterThan(0.9);
    }
  });
});
