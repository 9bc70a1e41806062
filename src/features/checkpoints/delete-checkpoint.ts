/**
 * Deletes a checkpoint that is due. That takes many transactions, and a crash, a failover or a client can come between
 * any two.
 *
 * 1. The checkpoint and its successors are read again. They must be as they were judged, and no newer commit may name
 *    any of them.
 * 2. Last files such as `.metadata` go first, because some readers look only for those.
 * 3. The other committed files and the open uploads follow, but none that is newer than the judgment.
 * 4. The commit goes last, so the next pass continues a deletion that was interrupted.
 *
 * Every transaction expects that the bucket's record, with its rules and its home, and the commits of the checkpoint
 * and its successors are unchanged, that it has got no mark, and that the run has got no further commit. Replicas apply
 * them in the same order.
 */
import { assert } from '../../base/assert.ts';
import { eachBounded } from '../../base/async/promises.ts';
import { MiB } from '../../base/units.ts';
import { commitKey, markKey, maxCommitNumber } from '../../contracts/checkpoints/commit-keys.ts';
import { isFolderMarker } from '../../contracts/checkpoints/folder-marker.ts';
import { isLastFile } from '../../contracts/checkpoints/last-files/names.ts';
import { findCurrent, stillCurrent } from '../../store/catalog/find-version.ts';
import { type Expiry, expireUpload, expireVersion, removalsAtOnce } from '../../store/catalog/lifecycle/expire.ts';
import { versionsOf } from '../../store/catalog/records/version.ts';
import { scanRecords, withoutRepeats } from '../../store/catalog/stored.ts';
import { partCodec, partsOf, uploadCodec, uploadsIn } from '../../store/catalog/uploads.ts';
import type { Expectation, Revision } from '../../store/kv/kv.ts';
import type { Verdict } from './judge.ts';
import type { Checkpoint, CommitObject, File, RunReader } from './run-reader.ts';

export type Deletion = Expiry & { readonly run: RunReader };

type Basis = readonly Expectation[];

/** `newestCommit` is the number of the newest commit, and `uploads` the `revisionOfUploads`, at the judgment. */
type Judged = Verdict & { readonly newestCommit: number; readonly uploads: Revision };

/** Resolves with false if it has stopped because something changed after the judgment. */
export async function deleteCheckpoint(deletion: Deletion, verdict: Judged): Promise<boolean> {
  const { run } = deletion;
  const { checkpoint, witnesses, keptBecause } = verdict;
  assert(keptBecause === undefined && witnesses.length > 0, 'only a superseded checkpoint is deleted');
  const basis = await readBasis(run, verdict);
  if (basis === undefined) return false;
  if (checkpoint.firstKey !== undefined) {
    const first = await readUnchanged(run, { key: checkpoint.firstKey, revision: checkpoint.revision });
    if (first === undefined || !(await deleteFile(deletion, first, basis))) return false;
  }
  return (
    (await deleteFiles(deletion, checkpoint, basis, isLastFile)) &&
    (await deleteFiles(deletion, checkpoint, basis, () => true)) &&
    (await abortUploads(deletion, verdict, basis)) &&
    (await deleteCommit(deletion, checkpoint.commit, basis))
  );
}

/** Deletes a commit that no longer counts, because `newer` names the same checkpoint. */
export async function deleteReplaced(deletion: Deletion, commit: CommitObject, newer: CommitObject): Promise<boolean> {
  const replacement = await readUnchanged(deletion.run, newer);
  return replacement !== undefined && (await deleteCommit(deletion, commit, expectCurrent(deletion.run, replacement)));
}

/** Returns the expectations of all transactions, or undefined if the judgment is outdated. */
async function readBasis(run: RunReader, { checkpoint, witnesses, newestCommit }: Judged): Promise<Basis | undefined> {
  let next = newestCommit + 1;
  for await (const { number, header } of run.commits()) {
    if (number <= newestCommit) break;
    if (header === undefined || [checkpoint, ...witnesses].some((each) => each.checkpoint === header.checkpoint))
      return undefined;
    next = Math.max(next, number + 1);
  }
  const basis: Expectation[] = [];
  for (const absent of [markKey(checkpoint.path), ...(next <= maxCommitNumber ? [commitKey(run.folder, next)] : [])]) {
    const found = await findCurrent(run.context.kv, run.bucket, absent, run.call);
    if (found.current?.record.isDeleteMarker === false) return undefined;
    basis.push(...stillCurrent(run.bucket, found));
  }
  for (const judged of [...witnesses, checkpoint]) {
    const now = await run.inspect({ ...judged.commit, header: judged });
    if (typeof now === 'string' || now.fingerprint !== judged.fingerprint) return undefined;
    const { commit, firstKey, revision } = judged;
    for (const each of judged === checkpoint || firstKey === undefined
      ? [commit]
      : [commit, { key: firstKey, revision }]) {
      const file = await readUnchanged(run, each);
      if (file === undefined) return undefined;
      basis.push(...expectCurrent(run, file));
    }
  }
  return basis;
}

/** Returns the current version of the key, unless it is missing or was changed after this revision. */
async function readUnchanged(run: RunReader, { key, revision }: Pick<CommitObject, 'key' | 'revision'>) {
  const { current } = await findCurrent(run.context.kv, run.bucket, key, run.call);
  return current?.record.isDeleteMarker === false && current.revision <= revision ? current : undefined;
}

function expectCurrent({ bucket }: RunReader, file: File): Basis {
  return stillCurrent(bucket, { versions: versionsOf(bucket.id, file.record.key), current: file });
}

async function deleteFile(deletion: Deletion, file: File, expectations: Basis): Promise<boolean> {
  const basis = withoutRepeats([...expectations, ...expectCurrent(deletion.run, file)]);
  const due = { kind: 'current', version: file.record, isProtected: false, basis } as const;
  return (await expireVersion(deletion.run.context.kv, due, deletion)) === 'expired';
}

async function deleteCommit(deletion: Deletion, commit: CommitObject, basis: Basis): Promise<boolean> {
  const file = await readUnchanged(deletion.run, commit);
  return file !== undefined && (await deleteFile(deletion, file, basis));
}

/** Deletes the chosen files that still match the commit. Folder markers go too, because they have no content. */
async function deleteFiles(
  deletion: Deletion,
  checkpoint: Checkpoint,
  basis: Basis,
  isChosen: (key: string) => boolean,
) {
  const { run, signal } = deletion;
  let hasChanged = false;
  async function* chosen() {
    for await (const { file, isMatch } of run.pairs(checkpoint)) {
      hasChanged ||= isMatch && file !== undefined && file.revision > checkpoint.revision;
      if (hasChanged) return;
      if (file !== undefined && (isMatch || isFolderMarker(file.record)) && isChosen(file.record.key)) yield file;
    }
  }
  const remove = async (file: File) => {
    if (!hasChanged && !(await deleteFile(deletion, file, basis))) hasChanged = true;
  };
  await eachBounded(chosen(), { atOnce: removalsAtOnce(run.bucket), maxBytes: MiB, bytesOf: () => 1 }, remove, {
    signal,
  });
  return !hasChanged;
}

async function abortUploads(deletion: Deletion, { checkpoint, uploads }: Judged, basis: Basis): Promise<boolean> {
  const { run } = deletion;
  for await (const { upload, revision } of openUploads(run, checkpoint.path))
    if (revision > uploads || (await expireUpload(run.context.kv, { upload, basis }, deletion)) !== 'expired')
      return false;
  return true;
}

/** Returns when an open upload in the checkpoint last began or got a part, or 0 if it has none. */
export async function revisionOfUploads(run: RunReader, { path }: Checkpoint): Promise<Revision> {
  let newest = 0;
  for await (const { revision } of openUploads(run, path)) newest = Math.max(newest, revision);
  return newest;
}

async function* openUploads(run: RunReader, path: string) {
  const { kv } = run.context;
  for await (const upload of scanRecords(kv, uploadCodec, uploadsIn(run.bucket.id, path), run.call)) {
    await run.step();
    if (!path.endsWith('/') && upload.record.key !== path) return;
    let { revision } = upload;
    for await (const part of scanRecords(kv, partCodec, partsOf(upload.record.id), run.call)) {
      await run.step();
      revision = Math.max(revision, part.revision);
    }
    yield { upload, revision };
  }
}
