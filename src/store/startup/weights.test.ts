import { describe, expect, test } from 'vitest';
import { GiB } from '../../base/units.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import { planLayout } from '../layout/plan-layout.ts';
import { gainOfReweighing, type MeasuredVolume, reweighVolumes, weighNewVolumes } from './weights.ts';

let count = 0;

type Place = Partial<VolumeEntry> & { readonly device?: string; readonly node?: string; readonly owner?: string };

function disk(gibibytes: number, { device, node, owner = node, ...given }: Place = {}): MeasuredVolume {
  const id = `volume-${++count}` as VolumeId;
  const domain = ['site', 'zone', 'rack', node ?? 'node', id] as const;
  const entry = { id, path: `/${id}`, state: 'active', weight: 1, domain, addedAtMs: 0, ...given } as const;
  return { entry, node: owner, device: device ?? id, totalBytes: gibibytes * GiB };
}

const engine = (path: string): MeasuredVolume => ({ entry: disk(0, { path }).entry });
const weights = (entries: readonly VolumeEntry[]) => entries.map(({ weight }) => weight);
const first = (...volumes: MeasuredVolume[]) => weighNewVolumes(volumes, []);
const chosen = (weight: number) => ({ weight, isWeightChosen: true });

describe('new volumes', () => {
  test('get weights in proportion to their capacities, and equal ones get 1', () => {
    expect(weights(first(disk(100), disk(200), disk(200), disk(300)))).toEqual([0.5, 1, 1, 1.5]);
    expect(weights(first(disk(7), disk(7), disk(7)))).toEqual([1, 1, 1]);
  });

  test('follow the scale of the store, which a chosen weight does not change', () => {
    const existing = first(disk(400), disk(400, chosen(9)), disk(400, chosen(9)));
    expect(weights(existing)).toEqual([1, 9, 9]);
    expect(weights(weighNewVolumes([disk(60), disk(60, chosen(2))], existing))).toEqual([0.15, 2]);
  });

  test('divide a file system that they share', () => {
    expect(weights(first(disk(90), disk(90, { device: 'a' }), disk(90, { device: 'a' })))).toEqual([2, 1, 1]);
  });

  test('get the weight of a volume that is on their file system already', () => {
    const shared = [disk(90, { device: 'a' }), disk(90, { device: 'a' })];
    const existing = first(...shared);
    const neighbors = shared.map((volume, at) => ({ ...volume, entry: existing[at] as VolumeEntry }));
    expect(weights(weighNewVolumes([disk(90, { device: 'a' })], existing, neighbors))).toEqual([1]);
  });

  test('in storage engines count with the capacity in their URL, or else as a typical volume', () => {
    const existing = first(disk(10), disk(10));
    const engines = ['s3://b/v?capacity=25', 'hdfs://nn/v?capacity=0.5', 's3://b/w'].map(engine);
    expect(weights(weighNewVolumes(engines, existing))).toEqual([2.5, 0.05, 1]);
    expect(weights(weighNewVolumes([disk(10), disk(30)], first(engine('s3://b/v'))))).toEqual([1, 3]);
  });

  test('on a file system without a fixed size count as a typical volume, also when they are reweighed', () => {
    const volumes = [disk(2 ** 33), disk(2 ** 20), disk(100), disk(200), disk(400)];
    for (const entries of [first(...volumes), reweighVolumes(volumes)]) {
      expect(weights(entries)).toEqual([1, 1, 0.5, 1, 2]);
      expect(entries.slice(0, 2).map(({ capacityBytes }) => capacityBytes)).toEqual([undefined, undefined]);
    }
  });

  test('get 1 in a store whose volumes were never measured', () => {
    const added = weighNewVolumes([disk(1), disk(16)], [disk(4).entry]);
    expect(added.map(({ weight, capacityBytes }) => [weight, capacityBytes])).toEqual([
      [1, undefined],
      [1, undefined],
    ]);
  });
});

describe('reweighing', () => {
  const gain = (copies: number, volumes: readonly MeasuredVolume[]) => {
    const layout = planLayout({ classId: copies, copies, epoch: 1, volumes: volumes.map(({ entry }) => entry) });
    return gainOfReweighing(volumes, layout);
  };

  test('changes only the odd volumes, keeps chosen weights, and changes nothing the second time', () => {
    const volumes = [disk(400), disk(400), disk(400), disk(61), disk(61, chosen(3)), engine('s3://b/v')];
    const entries = reweighVolumes(volumes);
    expect(weights(entries)).toEqual([1, 1, 1, 0.152, 3, 1]);
    expect(reweighVolumes(volumes.map((volume, at) => ({ ...volume, entry: entries[at] as VolumeEntry })))).toEqual(
      entries,
    );
  });

  test('does not mistake equal device numbers on two machines for one file system', () => {
    const on = (node: string) => disk(90, { node, device: 'a' });
    expect(weights(reweighVolumes([on('n1'), on('n2'), on('n2')]))).toEqual([2, 1, 1]);
  });

  test('does not depend on which nodes have the volumes of a network file system open', () => {
    const openOn = (owner: string) => disk(90, { node: 'n1', owner, device: owner });
    expect(weights(reweighVolumes(['n1', 'n1', 'n1', 'n2'].map(openOn)))).toEqual([1, 1, 1, 1]);
  });

  test('gains space only if the failure domains allow it and all capacities are known', () => {
    expect(gain(3, [disk(400), disk(400), disk(400), disk(60)])).toBeCloseTo(420 / 80 - 1, 1);
    expect(gain(3, [disk(400), disk(400), disk(60)])).toBe(0);
    expect(gain(3, [disk(400), disk(400), disk(400), disk(60, chosen(1))])).toBe(0);
    expect(gain(3, [disk(400), disk(400), disk(60), { entry: disk(400).entry }])).toBe(0);
  });
});
