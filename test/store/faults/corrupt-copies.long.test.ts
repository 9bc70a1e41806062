/**
 * 1,000 blocks are corrupted, in all but one of their copies, before reads and before a scrub; see corrupt-copies.ts.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, test } from 'vitest';
import { isFullRun, shareOf } from '../../../tools/long-share.ts';
import { CorruptStore, expectFound } from './corrupt-copies.ts';

describe.skipIf(!isFullRun)('only in a full run', () => {
  test('1,000 corrupt blocks: no wrong byte is served, and one scrub finds and repairs all', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-corrupt-'));
    const blocks = shareOf(1000, 50);
    try {
      await using store = await CorruptStore.begin(folder, { blocks, seed: 2 });
      const harmedBeforeReads = await store.corrupt(blocks);
      await store.objects.verify();
      await store.scrub();
      await store.waitUntilIdle();
      await store.expectAllCopies();
      await store.restart();
      const corrupted = await store.corrupt(blocks);
      const startedMs = performance.now();
      const found = await store.scrub();
      const scrubMs = Math.round(performance.now() - startedMs);
      expectFound(found, corrupted);
      const whole = await store.expectAllCopies();
      await store.objects.verify();
      const figures = {
        blocks: whole,
        harmedBlocks: blocks,
        copiesHarmedBeforeReads: harmedBeforeReads.size,
        copiesHarmedBeforeScrub: corrupted.size,
        copiesToldByTheScrub: found.size,
        copiesWholeAfterIt: corrupted.size,
        scrubAndRepairMs: scrubMs,
      };
      console.log(`corrupt copies: ${JSON.stringify(figures)}`);
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  });
});
