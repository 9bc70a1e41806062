/** What a duplicate costs a disk must not tell a tenant that another one has the same bytes. */
import { expect, test } from 'vitest';
import { totalBytes } from '../../../base/bytes.ts';
import type { Disk } from '../../disk/disk.ts';
import { MemoryDisk } from '../../disk/memory/memory-disk.ts';
import { comparingDuplicates } from '../compare-duplicates.ts';
import type { SealedBlock } from '../stored-form.ts';
import { blockOf, readable, Trial } from './trial.conformance.ts';

/** Opens a volume whose disk notes each write with its size, and each sync when it has ended. */
async function openCounted(memory = new MemoryDisk(), limits = {}) {
  const trial = await Trial.create(limits, memory);
  const calls: string[] = [];
  const open = trial.disk.open.bind(trial.disk);
  const counted: Disk['open'] = async (...request) => {
    const file = await open(...request);
    const [write, sync] = [file.write.bind(file), file.sync.bind(file)];
    file.write = (pieces, ...rest) => write(pieces, ...rest).then(() => void calls.push(`write ${totalBytes(pieces)}`));
    file.sync = (options) => sync(options).then(() => void calls.push('sync'));
    return file;
  };
  trial.disk = { ...trial.disk, open: counted };
  const driver = await trial.open();
  const volume = comparingDuplicates(driver);
  const costOf = async (...blocks: readonly SealedBlock[]) => {
    calls.length = 0;
    const results = await Promise.all(blocks.map((block) => volume.put(block)));
    return { results, calls: [...calls] };
  };
  await volume.put(blockOf(0));
  return { trial, driver, costOf, [Symbol.asyncDispose]: () => driver.close() };
}

test.each([
  { bytes: 1000, direct: false },
  { bytes: 1000, direct: true },
  { bytes: 300_000, direct: true },
])(
  'a duplicate of $bytes bytes is written and synced like a new block (direct: $direct)',
  async ({ bytes, direct }) => {
    await using opened = await openCounted(new MemoryDisk({ direct }));
    const { trial, driver, costOf } = opened;
    const block = blockOf(1, bytes);
    const first = await costOf(block);
    expect(first).toEqual({ results: ['stored'], calls: [expect.stringContaining('write'), 'sync'] });
    const stateOf = async () => [driver.position, await trial.files(), await trial.memory.list('')];
    const before = await stateOf();
    expect(await costOf(block)).toEqual({ results: ['present'], calls: first.calls });
    expect(await stateOf()).toEqual(before);
  },
);

test('a duplicate with wrong bytes never replaces the intact copy', async () => {
  await using opened = await openCounted();
  const [block, other] = [blockOf(1), blockOf(2)];
  await opened.costOf(block);
  const wrong = { ...other, address: block.address, encodedAddress: block.encodedAddress };
  await expect(opened.costOf(wrong)).rejects.toMatchObject({ code: 'request.digest_mismatch' });
  expect(await readable(opened.driver, [block])).toEqual([0]);
});

test('duplicates keep no space on a small disk, and succeed on a full one', async () => {
  const memory = new MemoryDisk({ capacityBytes: 2 ** 24 });
  await using opened = await openCounted(memory, { reserveBytes: 2 ** 20, headroomBytes: 2 ** 19 });
  const block = blockOf(1, 100_000);
  await opened.costOf(block);
  const { freeBytes } = await memory.space();
  expect((await opened.costOf(block)).calls).toContainEqual(expect.stringContaining('write'));
  await expect.poll(async () => freeBytes - (await memory.space()).freeBytes).toBeLessThan(1000);
  memory.setCapacity(0);
  expect((await opened.costOf(block)).results).toEqual(['present']);
});
