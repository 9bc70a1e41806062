import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../base/random.ts';
import { parseCode } from '../../contracts/storage/erasure-code.ts';
import { readLayout } from '../catalog/placement.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import type { Kv } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { volumeId, volumesOnNodes } from '../layout/cluster-arbitrary.ts';
import type { ClassLayout } from '../layout/layout.ts';
import { changeVolumes, requireClassFits, setVolumeState, volumesPerChange } from './change-volumes.ts';
import { classWithCode } from './coded-classes.ts';

const code = parseCode('4+2');

function disks(perNode: readonly number[]): VolumeEntry[] {
  return volumesOnNodes(perNode).map((volume) => ({ ...volume, path: `/${volume.id}`, state: 'active', addedAtMs: 0 }));
}

async function storeWith(volumes: readonly VolumeEntry[]): Promise<Kv> {
  const kv = new MemoryKv({ random: seededRandom(1) });
  await changeVolumes(kv, () => volumes);
  return kv;
}

describe('a coded class', () => {
  test('is created once, and follows changes of the volumes', async () => {
    const kv = await storeWith(disks([6]));
    expect(await Promise.all([classWithCode(kv, { code }), classWithCode(kv, { code })])).toEqual([0x8420, 0x8420]);
    const lost = volumeId(1);
    const planned = await setVolumeState(kv, lost, { state: 'lost', reason: 'a test' });
    const stored = (await readLayout(kv, 0x8420))?.record;
    expect(stored).toEqual(planned.at(-1));
    expect(stored?.epoch).toBe(2);
    expect(stored?.coded?.slots[0]).toContainEqual({ volume: undefined, earlier: [lost], vacatedBy: lost });
  });

  test('is refused with a code that fits', async () => {
    const kv = await storeWith(disks([3, 3, 3]));
    await expect(classWithCode(kv, { code })).rejects.toThrow('9 disks on 3 nodes. Use --erasure 5+4, which fits.');
  });

  test('uses neither storage engines nor disks of another kind', async () => {
    const volumes = disks([6]).map((entry, at) => ({
      ...entry,
      kind: at === 4 ? 'fast' : 'slow',
      path: at === 5 ? 's3://bucket/prefix' : entry.path,
    }));
    const kv = await storeWith(volumes);
    await expect(classWithCode(kv, { code })).rejects.toThrow('needs 6 disks, but this store has 5. Use --erasure 3+2');
    expect(await classWithCode(kv, { code: parseCode('2+2'), kind: 'slow' })).toBe(0x8221);
    const planned = await setVolumeState(kv, volumeId(1), { state: 'lost', reason: 'a test' });
    expect(new Set(planned.at(-1)?.copysets.flat())).toEqual(new Set([2, 3, 4].map(volumeId)));
  });

  test('is refused before a change of volumes would outgrow a commit', async () => {
    const kv = await storeWith(disks([1]));
    const layouts = [...(await changeVolumes(kv, () => []))];
    // A node adds its lease, the settings key and a mark of the history to the commit.
    const maxClasses = Math.floor((kv.limits.maxOpsPerCommit - 3 - 2 * volumesPerChange) / 3);
    while (layouts.length < maxClasses)
      layouts.push({ ...(layouts[0] as ClassLayout), classId: 0x8420 + layouts.length });
    expect(() => requireClassFits(layouts)).toThrow('at most 10 erasure codes and placement rules');
    expect(() => requireClassFits(layouts.slice(0, -1))).not.toThrow();
  });
});
