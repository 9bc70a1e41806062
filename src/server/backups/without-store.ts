/** Lists, verifies and removes backups in a process that has no store. Nothing is written to them. */

import { systemClock } from '../../base/clock.ts';
import { Jobs } from '../../base/jobs/jobs.ts';
import { dayMs } from '../../base/units.ts';
import type { BackupProgress, SnapshotChoice, SnapshotList } from '../../contracts/admin/backup-service.ts';
import {
  listSavedBuckets,
  listSavedObjects,
  type ObjectListing,
  type SavedBucket,
} from '../../features/backup/contents.ts';
import { type RemoveOptions, removeSnapshots } from '../../features/backup/remove-snapshots.ts';
import { startJob } from '../../features/backup/service/backup-job.ts';
import { type Location, readRepository } from '../../features/backup/service/repositories.ts';
import {
  checkSnapshot,
  chooseSnapshot,
  failIfUnrestorable,
  listSnapshots,
} from '../../features/backup/service/snapshots.ts';
import { type KeySettings, openNamedKeys } from '../../store/runtime/key-sources.ts';

/** Rejects with `not_found` if there are no backups, because the URL is probably wrong. */
export function listBackups(location: Location): Promise<SnapshotList> {
  return readRepository(location, async (repository) => {
    const list = await listSnapshots(repository, {});
    if (list.snapshots.length === 0) await chooseSnapshot(repository, {}, {});
    return list;
  });
}

export function listBucketsInBackup(request: Location & SnapshotChoice): Promise<SavedBucket[]> {
  return readRepository(request, async (repository) =>
    listSavedBuckets(repository, (await chooseSnapshot(repository, request, {})).snapshot, {}),
  );
}

export function listObjectsInBackup(request: Location & SnapshotChoice, listing: ObjectListing): Promise<void> {
  return readRepository(request, async (repository) =>
    listSavedObjects(repository, (await chooseSnapshot(repository, request, {})).snapshot, listing),
  );
}

export function removeBackups(location: Location, options: RemoveOptions): Promise<string[]> {
  return readRepository(location, (repository) => removeSnapshots(repository, options));
}

/** If only a part of the data is read, it is another part each day. */
export function verifyBackup(
  request: Location & SnapshotChoice & KeySettings & { readonly percent: number },
): AsyncIterable<BackupProgress> {
  const round = Math.floor(systemClock.wallMs() / dayMs);
  return startJob(new Jobs(systemClock), { kind: 'drill', unit: 'bytes' }, (job) =>
    readRepository(request, async (repository) => {
      const keys = await openNamedKeys(request);
      const chosen = await chooseSnapshot(repository, request, job);
      failIfUnrestorable(await checkSnapshot(repository, { ...chosen, percent: request.percent, round, keys }, job));
    }),
  ).follow();
}
