/** Chooses the checkpoints that a rule sends to the cold placement, and makes their files cold. */
import { eachBounded } from '../../base/async/promises.ts';
import { MiB } from '../../base/units.ts';
import type { KeepReason, LatestCheckpoint } from '../../contracts/checkpoints/contract.ts';
import { type Expiry, removalsAtOnce } from '../../store/catalog/lifecycle/expire.ts';
import { makeCold } from '../../store/catalog/lifecycle/transition.ts';
import { versionCodec } from '../../store/catalog/records/version.ts';
import type { Verdict } from './judge.ts';
import { type Checkpoint, type File, mayBecomeCold, type RunReader } from './run-reader.ts';

/** A pass leaves further checkpoints of a run to the next one, so that a new rule does not hold up the deletions. */
const filesPerPass = 10_000;

/** Such a checkpoint is deleted as soon as the other sites have caught up, or its commits can be read again. */
const undecided: readonly KeepReason[] = ['not-durable', 'unreadable'];

/** Returns the intact checkpoints that stay, except the one from which a job resumes. */
export function chooseCold(run: RunReader, verdicts: readonly Verdict[], latest: LatestCheckpoint): Checkpoint[] {
  if (latest.outcome !== 'found') return [];
  return (
    verdicts
      .filter(({ keptBecause }) => keptBecause !== undefined && !undecided.includes(keptBecause))
      .map(({ checkpoint }) => checkpoint)
      // A job may resume from the files of a run that lies within a checkpoint.
      .filter(
        ({ change, hasRun, path }) => change === undefined && !hasRun && run.urlOf(path) !== latest.checkpoint.url,
      )
  );
}

/** Begins with the oldest checkpoint. A file that changes meanwhile is left to the next pass. */
export async function sendToCold(run: RunReader, checkpoints: ReadonlySet<Checkpoint>, expiry: Expiry): Promise<void> {
  async function* hotFiles() {
    let count = 0;
    for (const checkpoint of [...checkpoints].filter(({ hasHotFiles }) => hasHotFiles).reverse()) {
      if (count >= filesPerPass) return;
      count += checkpoint.fileCount;
      for await (const { file, isMatch } of run.pairs(checkpoint, versionCodec))
        if (isMatch && file !== undefined && mayBecomeCold(file)) yield file;
    }
  }
  const bounds = { atOnce: removalsAtOnce(run.bucket), maxBytes: MiB, bytesOf: () => 1 };
  await eachBounded(
    hotFiles(),
    bounds,
    async (file: File) => void (await makeCold(run.context.kv, file, expiry)),
    run.call,
  );
}
