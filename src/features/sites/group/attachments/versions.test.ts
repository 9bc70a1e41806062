import { expect, test } from 'vitest';
import type { BucketId } from '../../../../contracts/storage/ids.ts';
import type { AttachmentRecord } from '../../../../store/catalog/records/attachment.ts';
import { isNewer, movedTo, withOwnChanges } from './versions.ts';

const [east, west, north] = ['east', 'west', 'north'].map((name, at) => ({ id: String(at).repeat(16), name })) as [
  Site,
  Site,
  Site,
];
type Site = { id: string; name: string };

const id = 'e'.repeat(16);
const grant = (name: string) => ({ id: name.repeat(16) as BucketId, name });
const edge = { id, name: 'paris', buckets: [grant('a')], encryptedSecret: new Uint8Array(), createdAtMs: 0 };
const added: AttachmentRecord = { id, kind: 'edge', hostingSite: east.id, moves: 0, changedAtMs: 100, edge };
const move = (record: AttachmentRecord, from: Site, to: Site) => movedTo(record, { from, to, targetId: id });
const changeAtEast = (change: object, nowMs: number) =>
  withOwnChanges(added, { edge: { ...edge, ...change } }, { self: east.id, nowMs }) as AttachmentRecord;

test('all sites order the versions alike, also after two forced moves and a clock that was set back', () => {
  const ascending = [
    added,
    changeAtEast({ buckets: [grant('b')] }, 5),
    changeAtEast({ buckets: [grant('c')] }, 9_000),
    move(added, east, west),
    move(added, east, north),
    move(move(added, east, west), west, east),
    changeAtEast({ removedAtMs: 5 }, 5),
  ];
  for (const [left, one] of ascending.entries())
    for (const [right, other] of ascending.entries())
      expect(isNewer(one, other), `${left} ${right}`).toBe(left > right);
});

test('a definition that has not changed makes no new version', () => {
  expect(changeAtEast({}, 9_000)).toBe(added);
});

test('the former site is the one before the first move', () => {
  const second = move(move(added, east, west), west, north);
  expect([second.formerSite, move(second, north, east).formerSite]).toEqual(['east', undefined]);
});
