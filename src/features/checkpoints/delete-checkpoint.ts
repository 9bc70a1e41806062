/**
 * Deletes a checkpoint that is due. That takes many commits, and a crash, a failover or a client can come between any
 * two. None of them may leave a last file without its shards, because a job would resume from it.
 *
 * 1. The checkpoint and its successors are read again. They must be as they were judged.
 * 2. The last file is deleted in a commit of its own. From then on the checkpoint is incomplete.
 * 3. The other files and the uploads are deleted, but none that is newer than the judgment. Each of these commits
 *    expects that the last file is still gone.
 *
 * Every commit also expects that the bucket's record, with its rules and its home, and the last files of the successors
 * are unchanged. Replicas apply the commits in the same order. Nothing records an unfinished deletion: what remains is
 * an incomplete checkpoint, which the next pass judges like any other.
 */
import { assert, present } from '../../base/assert.ts';
import { allDone, eachBounded } from '../../base/async/promises.ts';
import { isFolderMarker } from '../../base/checkpoints/folder-marker.ts';
import type { Clock } from '../../base/clock.ts';
import { MiB } from '../../base/units.ts';
import { findCurrent, stillCurrent } from '../../store/catalog/find-version.ts';
import { type Expiry, expireUpload, expireVersion, removalsAtOnce } from '../../store/catalog/lifecycle/expire.ts';
import { type VersionRecord, versionsOf } from '../../store/catalog/records/version.ts';
import type { Scanned } from '../../store/catalog/stored.ts';
import type { Expectation, Kv } from '../../store/kv/kv.ts';
import { fingerprintOf } from './grace.ts';
import type { Checkpoint, LastFile, Run, Verdict } from './judge.ts';
import { currentFiles, openUploads, readLastFile, readRun } from './read-run.ts';

type Deletion = Expiry & { readonly kv: Kv; readonly clock: Clock; readonly folder: string; readonly run: Run };
type File = Scanned<VersionRecord>;

/** A commit has room for the expectations about this many successors. */
const maxWitnesses = 8;

/** Resolves with false if it has stopped because something changed after the judgment. */
export async function deleteCheckpoint(deletion: Deletion, verdict: Verdict): Promise<boolean> {
  const { checkpoint, lastFiles, successors } = verdict;
  assert(verdict.isDue && successors.length > 0, 'only a superseded checkpoint is deleted');
  const witnesses = successors.slice(0, maxWitnesses);
  for (const each of [...witnesses, checkpoint]) if (!(await isAsJudged(deletion, each))) return false;
  const newer = await readAgain(
    deletion,
    witnesses.map(({ lastFile }) => present(lastFile, 'a last file')),
  );
  const own = await readAgain(deletion, lastFiles);
  if (newer === undefined || own === undefined) return false;
  const superseded = newer.flatMap((file) => expectCurrent(deletion, file));
  for (const file of own) if (!(await deleteFile(deletion, file, superseded))) return false;
  const incomplete = await expectIncomplete(deletion, checkpoint);
  if (incomplete === undefined) return false;
  const basis = [...superseded, ...incomplete];
  return (await deleteShards(deletion, checkpoint, basis)) && abortUploads(deletion, checkpoint, basis);
}

async function isAsJudged(
  { kv, bucket, folder, stamps, clock, signal }: Deletion,
  judged: Checkpoint,
): Promise<boolean> {
  const run = await readRun(kv, bucket.record, folder, { only: judged.path, nowMs: stamps.passedMs(), clock, signal });
  return run.some(({ checkpoints }) => checkpoints.map(fingerprintOf).includes(fingerprintOf(judged)));
}

/** Returns the records of the last files, or undefined if one has changed. */
async function readAgain({ kv, bucket, signal }: Deletion, lastFiles: readonly LastFile[]) {
  const files = await allDone(lastFiles.map((file) => readLastFile(kv, bucket.record, file, { signal })));
  return files.every((file) => file !== undefined) ? files : undefined;
}

function expectCurrent({ bucket }: Deletion, file: File): readonly Expectation[] {
  return stillCurrent(bucket.record, { versions: versionsOf(bucket.record.id, file.record.key), current: file });
}

/** Returns the expectations that the checkpoint has the last file of no rule, or undefined if it has one. */
async function expectIncomplete({ kv, bucket, run, signal }: Deletion, { path }: Checkpoint) {
  const matching = run.filter(({ checkpoints }) => checkpoints.some((each) => each.path === path));
  const expectations: Expectation[] = [];
  for (const name of new Set(matching.map(({ rule }) => rule.lastFile ?? ''))) {
    const found = await findCurrent(kv, bucket.record, `${path}${name}`, { signal });
    if (found.current?.record.isDeleteMarker === false) return undefined;
    expectations.push(...stillCurrent(bucket.record, found));
  }
  return expectations;
}

async function deleteFile(deletion: Deletion, file: File, expectations: readonly Expectation[]): Promise<boolean> {
  const basis = [...expectations, ...expectCurrent(deletion, file)];
  const due = { kind: 'current', version: file.record, isProtected: false, basis } as const;
  return (await expireVersion(deletion.kv, due, deletion)) === 'expired';
}

async function deleteShards(deletion: Deletion, { path, newest }: Checkpoint, basis: readonly Expectation[]) {
  const { kv, bucket, clock, signal } = deletion;
  let hasChanged = false;
  const deleteShard = async (file: File) => {
    hasChanged ||= file.revision > newest.revision && !isFolderMarker(file.record);
    if (!hasChanged && !(await deleteFile(deletion, file, basis))) hasChanged = true;
  };
  const limits = { atOnce: removalsAtOnce(bucket.record), maxBytes: MiB, bytesOf: () => 1 };
  await eachBounded(currentFiles(kv, bucket.record, path, { clock, signal }), limits, deleteShard, { signal });
  return !hasChanged;
}

async function abortUploads(deletion: Deletion, { path, newest }: Checkpoint, basis: readonly Expectation[]) {
  const { kv, bucket, clock, signal } = deletion;
  for await (const { upload, writes } of openUploads(kv, bucket.record, path, { clock, signal })) {
    if (writes.some(({ revision }) => revision > newest.revision)) return false;
    if ((await expireUpload(kv, { upload, basis }, deletion)) !== 'expired') return false;
  }
  return true;
}
