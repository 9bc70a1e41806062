import { describe, expect, test } from 'vitest';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { DomainPath, LayoutVolume } from '../layout/layout.ts';
import { domainOf, refuseOverload, refuseUnbalanced } from './failure-domain.ts';

const server: DomainPath = ['eu', 'room1', 'rack7', 'server3', 'disk1'];

describe('the failure domain of a new volume', () => {
  test.each<[string, string, readonly DomainPath[]]>([
    ['disk9', 'eu/room1/rack7/server3/disk9', [server]],
    ['server4/disk1', 'eu/room1/rack7/server4/disk1', [server, ['eu', 'room1', 'rack7', 'server5', 'disk1']]],
    ['us/room1/rack1/server1/disk1', 'us/room1/rack1/server1/disk1', [server]],
    ['disk1', 'site/zone/rack/node/disk1', []],
  ])('%s becomes %s', (given, domain, others) => {
    expect(domainOf(given, others).join('/')).toBe(domain);
  });

  test('must be given if the others are in several', () => {
    const others: DomainPath[] = [server, ['eu', 'room1', 'rack7', 'server5', 'disk1']];
    expect(() => domainOf('disk9', others)).toThrow(/--domain eu\/room1\/rack7\/server3\/disk9/);
  });
});

describe('a volume that would store more than its share', () => {
  const volume = (id: number, storage: string, weight = 1): LayoutVolume => ({
    id: `${id}`.padStart(16, '0') as VolumeId,
    weight,
    domain: [storage, 'zone', 'rack', 'node', `disk${id}`],
  });
  const six = [1, 2, 3, 4, 5, 6].map((id) => volume(id, 'eu'));

  test('is refused if it is alone in its failure domain', () => {
    const added = volume(7, 'us');
    expect(() => refuseOverload(3, [...six, added], added)).toThrow(/2\.3 times its share/);
  });

  test.each([
    ['next to the others', six, volume(7, 'eu')],
    ['smaller than the others', six, volume(7, 'eu', 0.1)],
    ['one of few', six.slice(0, 2), volume(7, 'eu')],
    ['where domains have equally many', [volume(1, 'eu'), volume(2, 'asia')], volume(3, 'us')],
  ])('is accepted %s', (_, others, added) => {
    expect(() => refuseOverload(3, [...others, added], added)).not.toThrow();
  });

  test('is refused in a new store too', () => {
    expect(() => refuseUnbalanced(3, [...six, volume(7, 'us')])).toThrow(
      /us\/zone\/rack\/node\/disk7 would store 2\.3/,
    );
    expect(() => refuseUnbalanced(3, six)).not.toThrow();
  });
});
