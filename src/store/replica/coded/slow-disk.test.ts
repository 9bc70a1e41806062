/** One disk takes five seconds for every read. The other fragments suffice, so it must not set the pace. */
import { expect, test } from 'vitest';
import { fragmentOf, startCodedStorage, writeCodedBlock } from '../../../../test/support/coded-blocks.ts';
import { deleteBlock } from '../../../../test/support/delete-block.ts';
import { SimTime } from '../../../../test/support/sim-clock.ts';
import { KiB } from '../../../base/units.ts';
import { wrapVolume } from '../../volume/wrap-volume.ts';
import { setVolumeState } from '../change-volumes.ts';
import { moveFragments } from '../move-fragments.ts';
import { rebuildFragments } from './check-block.ts';

const size = 256 * KiB;
const delayMs = 5_000;

async function blockOnSlowDisk() {
  const time = new SimTime();
  const storage = await startCodedStorage('4+2', { clock: time.clock(), volumes: 7 });
  const { blocks, clock, random } = storage.context;
  const block = await writeCodedBlock(storage, random.bytes(size));
  const { registered, volume } = fragmentOf(storage, block, 0);
  const read: typeof volume.read = (address, range, call) =>
    clock.sleep(delayMs, call).then(() => volume.read(address, range));
  registered.volume = wrapVolume(volume, { read });
  const timeOf = async (times: number, work: () => Promise<unknown>) => {
    const startedMs = time.nowMs;
    for (let count = 0; count < times; count++) await time.run(work(), 60_000, 'the work');
    return time.nowMs - startedMs;
  };
  return { storage, blocks, block, slow: volume.id, timeOf };
}

test('downloads do not keep waiting for it when the saved hedges are used up', async () => {
  const { storage, blocks, block, timeOf } = await blockOnSlowDisk();
  const whole = { from: 0, to: size, of: size };
  const download = (each = block) =>
    Promise.all(blocks.storedRanges(each, whole).map((range) => blocks.read(each, { range })));
  // Other blocks show how fast the disks with this block's parity are.
  for (let count = 0; count < 6; count++) {
    const other = await writeCodedBlock(storage, storage.context.random.bytes(size));
    await timeOf(1, () => download(other));
  }
  expect(await timeOf(100, download)).toBeLessThan(3 * delayMs);
});

test('rebuilds and copies of objects wait for it once', async () => {
  const { storage, blocks, block, timeOf } = await blockOnSlowDisk();
  expect(await timeOf(10, () => rebuildFragments(storage.repair, block))).toBe(delayMs);
  expect(await timeOf(10, () => blocks.confirm({ ...block, bytes: size }, { ...block, quorum: 2 }))).toBe(0);
});

test('its drain waits for it once, and again for a fragment that cannot be rebuilt', async () => {
  const { storage, block, slow, timeOf } = await blockOnSlowDisk();
  const { repair } = storage;
  const [item] = await Array.fromAsync(repair.inventory.scan({ from: 0, to: 1024 }));
  if (item === undefined) throw new Error('the block is not listed');
  await setVolumeState(storage.kv, slow, { state: 'draining', reason: 'it is slow' });
  const layout = await repair.layouts.refresh(block.classId);
  const target = fragmentOf(storage, block, 0);
  const move = async () => {
    await deleteBlock(target.volume, target.address);
    await moveFragments(repair, { layout, item }, {});
    expect(await target.volume.stat(target.address)).toBeDefined();
  };
  expect(await timeOf(10, move)).toBe(delayMs);
  for (const { volume, address } of [1, 2, 3].map((index) => fragmentOf(storage, block, index)))
    await deleteBlock(volume, address);
  expect(await timeOf(1, move)).toBeGreaterThan(0);
});
