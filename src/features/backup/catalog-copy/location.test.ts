import { expect, test } from 'vitest';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { VolumeEntry } from '../../../store/catalog/records/volume-entry.ts';
import { chooseDiskHolders } from './location.ts';

/** Each place is `zone/rack/node/disk`, and the oldest comes first. */
function holdersAmong(...places: string[]): string[] {
  const entries = places.map((id, addedAtMs): VolumeEntry => {
    const [zone = '', rack = '', node = '', disk = ''] = id.split('/');
    const state = disk === 'lost' ? 'lost' : 'active';
    return { id: id as VolumeId, path: '/disk', state, weight: 1, domain: ['site', zone, rack, node, disk], addedAtMs };
  });
  return chooseDiskHolders(entries.toReversed()).map(({ id }) => id);
}

test('a node keeps one copy, on its oldest disk that is in use', () => {
  expect(holdersAmong('z/r/a/lost', 'z/r/a/1', 'z/r/a/2', 'z/r/b/1')).toEqual(['z/r/a/1', 'z/r/b/1']);
});

test('three copies are spread over zones, and then over racks', () => {
  expect(holdersAmong('y/r/a/1', 'y/r/b/1', 'y/s/c/1', 'z/r/d/1')).toEqual(['y/r/a/1', 'z/r/d/1', 'y/s/c/1']);
});
