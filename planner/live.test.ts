import { expect, test } from 'vitest';
import type { ClassStatus } from '../src/contracts/admin/class-status.ts';
import type { VolumeStatus } from '../src/contracts/admin/contract.ts';
import { type LiveStore, measure } from './live.ts';
import { questionAbout } from './question.ts';

/** Four nodes in two racks. Each has two disks of 10 TB, at the same paths and with the same device numbers. */
const volumes = ['a', 'b', 'c', 'd'].flatMap((node, at) =>
  ['1', '2'].map(
    (disk): VolumeStatus => ({
      id: node + disk,
      name: `${node}/${disk}`,
      node,
      path: `/mnt/${disk}`,
      device: disk,
      kind: 'disk',
      domain: `site/zone/rack${at % 2}/${node}/${disk}`,
      weight: 1,
      state: 'active',
      isLost: false,
      blocks: 1,
      liveBytes: 3e12,
      usedBytes: 3e12,
      freeBytes: 7e12,
      engineCopies: 1,
    }),
  ),
);
const site: LiveStore = { copies: 3, volumes, problems: [], warnings: [], classes: [], underReplicatedBlocks: 0 };
const hardware = { servers: 4, racks: 2, 'disks-per-server': 2, disk: '10 TB', data: '8 TB' };

test('the disks of all nodes count', async () => {
  expect(await measure(site)).toMatchObject({ raw: hardware, advice: [] });
});

test('a node that is down and a drained disk do not change the inputs', async () => {
  const down = { state: 'gone', liveBytes: 0, usedBytes: 0, freeBytes: 0, device: undefined } as const;
  const drained = { ...volumes[2], id: 'old', device: '3', state: 'drained' } as VolumeStatus;
  const now = [...volumes.map((volume) => (volume.node === 'a' ? { ...volume, ...down } : volume)), drained];
  const { raw, advice } = await measure({ ...site, volumes: now, problems: ['Down.'], warnings: ['Slow.'] });
  expect(raw).toMatchObject(hardware);
  expect(advice).toEqual(['Down.', 'Slow.']);
});

test('the growth is used once it has been measured for a day', async () => {
  const after = async (hours: number) =>
    (await measure({ ...site, forecast: { historyMs: hours * 3_600_000, bytesPerDay: 6e10 } })).raw;
  expect(await after(2)).not.toHaveProperty('growth');
  const [{ values }] = questionAbout([[await after(24), 'measured']]).sites;
  expect(values.growth * 86_400).toBeCloseTo(2e10, 0);
});

test('a store whose data is mostly coded is planned with that code', async () => {
  const classes = [
    { copies: 3, spaceFactor: 3, storedBytes: 12e12 },
    { erasure: '3+3', spaceFactor: 2, storedBytes: 12e12 },
  ] as Partial<ClassStatus>[] as ClassStatus[];
  expect((await measure({ ...site, classes })).raw).toMatchObject({ erasure: '3+3', data: '10 TB' });
});
