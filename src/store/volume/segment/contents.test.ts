import { mkdtemp, rm, truncate } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { deleteBlock } from '../../../../test/support/delete-block.ts';
import { newFileVolume } from '../../../../test/support/file-volumes.ts';
import { systemClock } from '../../../base/clock.ts';
import { libc } from '../../../base/os/libc.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { segmentPath } from '../file/paths.ts';
import { blockOf, blocksOf, Trial } from '../file/trial.conformance.ts';
import { BlockIndex } from './block-index.ts';
import { Contents } from './contents.ts';
import { IndexSteps } from './index-steps.ts';

test('a compaction does not change the fingerprint', async () => {
  const trial = await Trial.create({ segmentBytes: 5000, minGarbageBytes: 1e6 });
  const [volume, blocks] = [await trial.open(), blocksOf(12)];
  for (const block of blocks) await volume.put(block);
  for (const { address } of blocks.filter((_, at) => at % 3 > 0)) await deleteBlock(volume, address);
  const { sequence, fingerprint } = volume.contents.summary();
  trial.kill();
  await (await trial.open({ minGarbageBytes: 0 })).compact();
  expect(await trial.files()).not.toHaveProperty(['00000001.seg']);
  trial.kill();
  expect(await (await trial.open()).contents.fingerprintAt(sequence)).toBe(fingerprint);
});

test('the summary leaves out a write that has overtaken an earlier one', async () => {
  const contents = new Contents(new BlockIndex(), new IndexSteps(systemClock));
  const put = (sequence: number) => () => contents.written(sequence, { isPut: true, superseded: undefined });
  const slow = Promise.withResolvers<void>();
  const first = contents.during(1, slow.promise.then(put(1)));
  await contents.during(2, Promise.resolve().then(put(2)));
  expect(contents.summary()).toEqual({ sequence: 0, fingerprint: 0 });
  slow.resolve();
  await first;
  expect(contents.summary().sequence).toBe(2);
});

test.runIf(libc !== undefined)('a put does not hide that the newest segment was truncated', async () => {
  const root = await mkdtemp(join(tmpdir(), 'copyset-contents-'));
  const volume = await newFileVolume(root, '00000000000000b1' as VolumeId);
  onTestFinished(() => volume.close().then(() => rm(root, { recursive: true })));
  await volume.put(blockOf(1));
  await truncate(join(root, segmentPath(1)));
  await volume.put(blockOf(2));
  expect([volume.contents?.losses, volume.blocks]).toEqual([1, 1]);
});
