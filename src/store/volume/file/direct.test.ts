import { describe, expect, test } from 'vitest';
import { CopysetError } from '../../../base/errors.ts';
import { libc } from '../../../base/os/libc.ts';
import type { Disk } from '../../disk/disk.ts';
import { withoutDirect } from '../../disk/faults/without-direct.ts';
import { MemoryDisk } from '../../disk/memory/memory-disk.ts';
import { readBlockChunks } from '../read-block.ts';
import { encodeFrameHeader, frameBytesOf, segmentSeed } from '../segment/format.ts';
import { storedBytesOf } from '../stored-form.ts';
import { segmentPath } from './paths.ts';
import { blockOf, blocksOf, readable, Trial } from './trial.conformance.ts';

/** Of a block of 1,000 bytes. */
const frameBytes = frameBytesOf({ storedBytes: storedBytesOf(1000) });

describe('a segment written with direct I/O', () => {
  async function direct() {
    const trial = await Trial.create({}, new MemoryDisk({ direct: true }));
    return { trial, volume: await trial.open(), blocks: blocksOf(4) };
  }

  test('stores its header and each group in whole device blocks', async () => {
    const { trial, volume, blocks } = await direct();
    for (const block of blocks.slice(0, 2)) await volume.put(block);
    await Promise.all([2, 3].map((at) => volume.put(blockOf(at))));
    expect(await trial.files()).toEqual({ '00000001.seg': 4 * 4096 });
    expect((await volume.usage()).usedBytes).toBe(4 * 4096);
    const bytes = await trial.bytesOf(1);
    const starts = [4096, 2 * 4096, 3 * 4096, 3 * 4096 + frameBytes];
    expect(starts.map((at) => bytes.toString('latin1', at, at + 4))).toEqual(Array(4).fill('CSF1'));
    expect(bytes.subarray(4096 + frameBytes, 2 * 4096).every((byte) => byte === 0)).toBe(true);
    trial.kill();
    expect(await readable(await trial.open(), blocks)).toEqual([0, 1, 2, 3]);
    expect(await trial.files()).toEqual({ '00000001.seg': 4 * 4096 });
  });

  test('is described by its sidecar after a close, including padding', async () => {
    const { trial, volume, blocks } = await direct();
    for (const block of blocks) await volume.put(block);
    await volume.close();
    const before = trial.schedule.calls.get('read') ?? 0;
    expect(await readable(await trial.open(), [])).toEqual([]);
    const [identityAndPosition, trialOfDirect, sidecar] = [2, 1, 1];
    expect((trial.schedule.calls.get('read') ?? 0) - before).toBe(identityAndPosition + trialOfDirect + sidecar);
  });

  test('removes a torn frame completely, because its rest would hide later frames', async () => {
    const { trial, volume, blocks } = await direct();
    await volume.put(blockOf(0));
    const torn = { kind: 'put', address: new Uint8Array(36), segment: 1, position: 4096 + frameBytes } as const;
    const seed = segmentSeed(volume.identity.incarnation, 1);
    trial.kill();
    const header = encodeFrameHeader({ ...torn, storedBytes: 8000, sequence: 99, writtenAtMs: 0 }, seed);
    trial.memory.corrupt(segmentPath(1), torn.position, header);
    const again = await trial.open();
    for (const block of blocks.slice(1)) await again.put(block);
    trial.kill();
    expect(await readable(await trial.open(), blocks)).toEqual([0, 1, 2, 3]);
  });

  test.each([
    ['from a disk that cannot', (disk: Disk) => withoutDirect(disk), (disk: Disk) => disk],
    ['on a disk that cannot any more', (disk: Disk) => disk, (disk: Disk) => withoutDirect(disk)],
  ])('goes on %s, after a close as after a kill', async (_, first, second) => {
    for (const end of ['close', 'kill'] as const) {
      const { trial, volume, blocks } = await direct();
      await volume.close();
      trial.disk = first(trial.disk);
      const before = await trial.open();
      for (const block of blocks.slice(0, 2)) await before.put(block);
      if (end === 'close') await before.close();
      trial.kill();
      trial.disk = second(trial.disk);
      const after = await trial.open();
      for (const block of blocks.slice(2)) await after.put(block);
      const { usedBytes } = await after.usage();
      expect(usedBytes).toBe(Object.values(await trial.files()).reduce((sum, bytes) => sum + bytes, 0));
      trial.kill();
      expect(await readable(await trial.open(), blocks)).toEqual([0, 1, 2, 3]);
      expect(Object.keys(await trial.files())).toContain('00000001.seg');
      expect(Object.keys(await trial.files())).not.toContain('00000002.seg');
    }
  });
});

describe.skipIf(libc === undefined)('a large block that is read once (needs the C library)', () => {
  const blocks = [blockOf(0), blockOf(1, 600_001), blockOf(2, 700_003)];

  async function filled(direct: boolean) {
    const trial = await Trial.create({}, new MemoryDisk({ direct }));
    const volume = await trial.open();
    await Promise.all(blocks.map((block) => volume.put(block)));
    const readAll = (isOnce: boolean) =>
      Promise.all(blocks.map(({ address }) => readBlockChunks(volume, address, { isOnce })));
    return { trial, readAll };
  }

  test.each([
    ['bypasses the page cache', true, 2],
    ['is read as usual from a disk without direct I/O', false, 0],
  ])('%s', async (_, direct, directReads) => {
    const { trial, readAll } = await filled(direct);
    await readAll(false);
    const opened = trial.schedule.calls.get('open') ?? 0;
    for (const [at, bytes] of (await readAll(true)).entries())
      expect(Buffer.concat(blocks[at]?.payload ?? []).equals(bytes)).toBe(true);
    expect(trial.schedule.calls.get('open')).toBe(opened + directReads);
  });

  test('is read from the open segment if the process can open no more files', async () => {
    const { trial, readAll } = await filled(true);
    await readAll(false);
    const error = new CopysetError('disk.io', 'too many open files', { details: { errno: 'EMFILE' } });
    trial.disk.open = () => Promise.reject(error);
    expect((await readAll(true)).map(({ byteLength }) => byteLength)).toEqual([1000, 600_001, 700_003]);
  });

  test('is damaged if its frame header is', async () => {
    const { trial, readAll } = await filled(true);
    await trial.damage(1, (await trial.bytesOf(1)).lastIndexOf('CSF1') + 8);
    await expect(readAll(true)).rejects.toMatchObject({ code: 'block.damaged' });
  });
});
