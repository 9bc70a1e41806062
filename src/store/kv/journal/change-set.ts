/**
 * Changes the set of journals while the store is running. A recovery must never read a quorum of one set and miss
 * commits of the other, so the change uses joint consensus, as in Raft:
 *
 * 1. Fill the new journals from a snapshot. They are learners: they receive records but count toward no quorum.
 * 2. Append a record with the new set. It must reach a write quorum of both the old and the new set.
 * 3. Append an empty batch to the new set alone. It records that the change is committed.
 * 4. Erase the journals that have left the set.
 */

import { raceAbort } from '../../../base/async/abort.ts';
import { allDone } from '../../../base/async/promises.ts';
import { deadline } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { sameVolumes } from './core/recovery.ts';
import type { JournalPlace } from './files.ts';
import { whileCopying } from './fill-journal.ts';
import type { JournalGroup, JournalService } from './group.ts';
import { rebuildJournal } from './maintain.ts';
import { type Member, notReadyError } from './member.ts';

/**
 * Resolves when `places` is the current set and a write quorum of that set has recorded that the change is committed.
 */
export async function changeSet(service: JournalService, places: readonly JournalPlace[]): Promise<void> {
  const { group } = service;
  checkPlaces(places);
  const ids = places.map(({ id }) => id);
  if (sameVolumes(ids, group.set.members)) return;
  const learners = places.filter(({ id }) => !group.set.members.includes(id));
  service.addPlaces(learners);
  let isBegun = false;
  try {
    const members = learners.map((place) => group.member(place));
    await allDone(members.map((member) => fillLearner(service, member)));
    await service.exclusively(async () => {
      assertStillInGroup(group, members);
      isBegun = true;
      await commitSetChange(group, ids);
    });
  } catch (error) {
    // Once the change has begun, only a recovery can decide which set is valid.
    if (!isBegun) group.keepOnly(group.set.members, { erase: true });
    throw error;
  }
  service.keepPlaces(places);
  group.keepOnly(ids, { erase: true });
}

function checkPlaces(places: readonly JournalPlace[]): void {
  const ids = new Set(places.map(({ id }) => id));
  const domains = new Set(places.map(({ domain }) => domain));
  if (places.length > 0 && ids.size === places.length && domains.size === places.length) return;
  throw new CopysetError(
    'request.invalid',
    'journals need at least one volume, and each must be in its own failure domain',
  );
}

async function fillLearner(service: JournalService, member: Member): Promise<void> {
  const { clock, limits, stopping } = service.context;
  const filled = rebuildJournal(service, member, { isForeign: true });
  await whileCopying([member], async () => {
    using limit = deadline(clock, limits.copyTimeoutMs, `filling the journal in ${member.place.disk.root}`, {
      signal: stopping,
    });
    await raceAbort(filled, limit.signal);
  });
  if (member.state !== 'ok') throw notReadyError(member);
}

/** Throws if a recovery dropped one of the new journals while it was being filled. */
function assertStillInGroup(group: JournalGroup, members: readonly Member[]): void {
  const dropped = members.find((member) => member.state !== 'ok' || group.members.get(member.id) !== member);
  if (dropped !== undefined) throw notReadyError(dropped);
}

async function commitSetChange(group: JournalGroup, members: readonly VolumeId[]): Promise<void> {
  const before = group.set;
  const set = { number: before.number + 1, members };
  group.changeSets([before, set]);
  await group.append({ kind: 'set', set });
  group.changeSets([set]);
  await group.append({ kind: 'batch', changes: [] });
}
