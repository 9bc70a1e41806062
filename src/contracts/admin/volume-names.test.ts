import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { volumeNames, withVolumeNames } from './volume-names.ts';

/** A path that begins with `!` belongs to a former volume. */
function namesOf(paths: readonly string[]): string[] {
  const volumes = paths.map((path, at) => {
    return { id: at.toString(16).repeat(16), path: path.replace(/^!/, ''), isInUse: !path.startsWith('!') };
  });
  const names = volumeNames(volumes);
  return volumes.map(({ id }) => names.get(id) ?? '');
}

test.each([
  ['/d/volumes/v1 /d/volumes/v2', 'v1 v2'],
  ['/mnt/disk1/copyset /mnt/disk2/copyset /mnt/spare', 'disk1 disk2 spare'],
  ['/d/v1 s3://blocks/a?endpoint=http://ceph&credentials=/etc/key hdfs://nn:9870/b', 'v1 a b'],
  ['/d/v1 !/d/v2', 'v1 v2'],
  ['!/d/v2 /d/v2', 'v2@0000 v2'],
  ['/a/b/x /b/a/x', '00000000 11111111'],
])('%s are called %s', (paths, names) => {
  expect(namesOf(paths.split(' '))).toEqual(names.split(' '));
});

test('no two volumes have the same name', async () => {
  const parts = fc.array(fc.constantFrom('a', 'b', 'c', 'two words'), { minLength: 1, maxLength: 3 });
  const path = fc.tuple(fc.constantFrom('', '!'), parts).map(([former, each]) => `${former}/${each.join('/')}`);
  await fc.assert(
    fc.property(fc.array(path, { maxLength: 8 }), (paths) => new Set(namesOf(paths)).size === paths.length),
  );
});

test('ids in a message become names, but paths and the names of blocks stay', () => {
  const id = 'ada0fad3fd181e92';
  expect(withVolumeNames(`Volume ${id} at /d/${id}, block 1e${id}`, [{ id, name: 'v2' }])).toBe(
    `Volume v2 at /d/${id}, block 1e${id}`,
  );
});
