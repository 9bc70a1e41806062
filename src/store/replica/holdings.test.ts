/** Whatever `mayFail` allows to fail is made to fail, and all objects are read. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { startPlacedStorage } from '../../../test/support/placed-storage.ts';
import { sized } from '../../../test/support/size.ts';
import { present } from '../../base/assert.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import { seededRandom } from '../../base/random.ts';
import type { MemoryVolume } from '../volume/memory/memory-volume.ts';
import { changeVolumes } from './change-volumes.ts';
import { classWithCode } from './coded-classes.ts';
import { domainsAt, inClasses, mayFail } from './core/may-fail.ts';
import { readHoldings } from './holdings.ts';
import { movePartitions } from './move-partitions.ts';
import { processRepairQueue } from './repair-queued.ts';
import type { RegisteredVolume } from './volume-registry.ts';

const actions = ['write without', 'unplug', 'drain', 'lose', 'move', 'repair'] as const;
type Step = [action: (typeof actions)[number], disk: number];

function setOffline(disks: readonly RegisteredVolume[], isOffline: boolean): void {
  for (const disk of disks) {
    disk.isOffline = isOffline;
    (disk.volume as MemoryVolume).fail(isOffline ? new CopysetError('volume.gone', 'it is unplugged') : undefined);
  }
}

function subsets<Item>(items: readonly Item[], size: number): Item[][] {
  if (size === 0) return [[]];
  return items.flatMap((item, at) => subsets(items.slice(at + 1), size - 1).map((rest) => [item, ...rest]));
}

/** Seven disks on five nodes in two zones go through the steps. */
async function liveThrough(isCoded: boolean, steps: readonly Step[]) {
  const storage = await startPlacedStorage('xra yrb xrc yrd xre xra yrb');
  const disks = storage.registry.all();
  const classId = isCoded ? await classWithCode(storage.kv, { code: { data: 2, parity: 2 } }) : 3;
  await storage.store.createBucket('models', { ...(isCoded && { classId }), set: { blockBytes: 2 ** 18 } });
  const [objects, random] = [new Map<string, Uint8Array>(), seededRandom(1)];
  const write = async () => {
    for (let count = 0; count < 8; count++) {
      const [key, bytes] = [`object-${objects.size}`, random.bytes(isCoded ? 70_000 : 5_000)];
      const writing = storage.store.put('models', key, { body: bodyOf(bytes), headers: { metadata: {} } });
      await writing.then(() => objects.set(key, bytes), throwIfBug);
    }
  };
  await write();
  for (const [action, at] of steps) {
    const disk = present(disks[at], 'a disk');
    if (action === 'move') await movePartitions(storage.repair, async () => undefined);
    else if (action === 'repair') await processRepairQueue(storage.repair, async () => undefined);
    else if (disk.entry.state === 'lost') continue;
    else setOffline([disk], action !== 'drain');
    if (action === 'write without') await write().then(() => setOffline([disk], false));
    if (action !== 'drain' && action !== 'lose') continue;
    disk.entry = { ...disk.entry, state: action === 'lose' ? 'lost' : 'draining' };
    if (action === 'lose') disk.volume = undefined;
    await changeVolumes(storage.kv, () => [disk.entry]);
    await storage.layouts.refreshAll();
  }
  return { storage, objects, holdings: inClasses(await readHoldings(storage, {}), [classId]) };
}

/** Returns how many disks, nodes and zones have failed without harm. */
async function failWhatMayFail(isCoded: boolean, steps: readonly Step[]): Promise<number[]> {
  const { storage, objects, holdings } = await liveThrough(isCoded, steps);
  const working = storage.registry.all().filter(({ isOffline }) => !isOffline);
  const counts: number[] = [];
  for (const level of ['disk', 'node', 'zone'] as const) {
    const domainOf = domainsAt(holdings.volumes, level);
    const count = mayFail(holdings, { domainOf });
    counts.push(count);
    const domains = [...Map.groupBy(working, ({ entry }) => domainOf(entry.id)).values()];
    for (const failing of count < 0 ? [] : subsets(domains, count)) {
      setOffline(failing.flat(), true);
      for (const [key, bytes] of objects)
        expect((await readAll(await storage.store.get('models', key))).equals(bytes)).toBe(true);
      setOffline(failing.flat(), false);
    }
  }
  return counts;
}

test.each([false, true])('a write that has missed a disk counts until it is repaired (coded: %s)', async (isCoded) => {
  const missed: Step = ['write without', 1];
  expect(await failWhatMayFail(isCoded, [missed])).toEqual([1, 1, 0]);
  expect(await failWhatMayFail(isCoded, [missed, ['repair', 0]])).toEqual([2, 2, 1]);
});

test('after random changes, all objects stay readable without whatever may fail', { timeout: 600_000 }, async () => {
  const steps = fc.array(fc.tuple(fc.constantFrom(...actions), fc.nat(6)), { minLength: 2, maxLength: 5 });
  const property = fc.property(
    fc.boolean(),
    steps,
    async (isCoded, story) => void (await failWhatMayFail(isCoded, story)),
  );
  await fc.assert(property, { numRuns: sized({ sample: 3, full: 100 }) });
});
