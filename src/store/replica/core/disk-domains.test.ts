import { expect, test } from 'vitest';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { VolumeEntry } from '../../catalog/records/volume-entry.ts';
import { planDiskDomains } from './disk-domains.ts';

function volumesNamed(names: string, node = 'node'): VolumeEntry[] {
  return names.split('').map((disk, at) => ({
    id: `${node}${at}` as VolumeId,
    path: `/${at}`,
    state: 'active',
    weight: 1,
    domain: ['site', 'zone', 'rack', node, disk],
    addedAtMs: at,
  }));
}

/** `places` has a word for each volume, with a letter for each of its disks. A volume with `-` does not answer. */
function settle(entries: readonly VolumeEntry[], places: string, ofDataDirectory?: string[]): VolumeEntry[] {
  const ofVolumes = new Map<VolumeId, string[]>();
  for (const [at, word] of places.split(' ').entries())
    if (word !== '-') ofVolumes.set(`node${at}` as VolumeId, word.split(''));
  const changed = planDiskDomains(entries, { ofVolumes, ofDataDirectory });
  const after = entries.map((entry) => changed.find(({ id }) => id === entry.id) ?? entry);
  expect(planDiskDomains(after, { ofVolumes, ofDataDirectory })).toEqual([]);
  return after;
}

const namesOf = (entries: readonly VolumeEntry[]) => entries.map(({ domain }) => domain[4]).join('');

test.each([
  ['two disks', '1234', ['a a b b'], '1133'],
  ['a logical volume over two disks', '1234', ['a b ab c'], '1114'],
  ['disks that the operator has joined', '1224', ['a a b c'], '1114'],
  ['devices that change their names', '1234', ['a a b b', 'b b c c'], '1133'],
  ['a volume that has moved to its own disk', '1234', ['a a b b', 'c a b b'], '1233'],
  ['an offline volume', '1234', ['a a a b', '- a a b'], '1114'],
  ['a store that has only one disk left', '1234', ['a a b b', 'a a - -'], '1133'],
  ['a trial, also with an offline volume', '1234', ['a a a a', 'a - a a'], '1234'],
  ['a store that was copied to one disk', '1234', ['a a b b', 'c c c c'], '1234'],
])('the failure domains of %s', (_, given, history, expected) => {
  expect(namesOf(history.reduce((entries, places) => settle(entries, places), volumesNamed(given)))).toBe(expected);
});

test('one of several nodes is a trial only on the disk of its data directory', () => {
  const site = [...volumesNamed('12'), ...volumesNamed('34', 'other')];
  expect(namesOf(settle(site, 'a a', ['a']))).toBe('1234');
  expect(namesOf(settle(site, 'b b', ['a']))).toBe('1134');
});
