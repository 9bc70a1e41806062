/** Remembers in the catalog which snapshots are damaged, because finding that out means reading them. */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { SnapshotList } from '../../../contracts/admin/backup-service.ts';
import type { BackupDependencies } from './dependencies.ts';
import type { BackupRun } from './run-records.ts';
import { changeRun, readRun } from './runs.ts';

const maxMarks = 1_000;

type Mark = { readonly url: string; readonly snapshot: string; readonly isDamaged: boolean };

export async function markSnapshot(deps: BackupDependencies, mark: Mark, options: CallOptions): Promise<void> {
  const { url, snapshot, isDamaged } = mark;
  if ((await readMarks(deps, options)).has(snapshot) === isDamaged) return;
  const change = (run: BackupRun) => {
    const others = (run.damagedSnapshots ?? []).filter((id) => id !== snapshot);
    return { ...run, damagedSnapshots: isDamaged ? [...others, snapshot].slice(-maxMarks) : others };
  };
  await changeRun(deps, { kind: 'drill', url, change }, options);
}

export async function withMarks(
  deps: BackupDependencies,
  list: SnapshotList,
  options: CallOptions,
): Promise<SnapshotList> {
  const damaged = await readMarks(deps, options);
  return {
    ...list,
    snapshots: list.snapshots.map((each) => (damaged.has(each.id) ? { ...each, isDamaged: true } : each)),
  };
}

async function readMarks(deps: BackupDependencies, options: CallOptions): Promise<ReadonlySet<string>> {
  return new Set((await readRun(deps, 'drill', options))?.damagedSnapshots);
}
