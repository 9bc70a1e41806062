/** Follows the source's log, and scans whenever the log cannot be followed. */

import { present } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import type { LogBatch } from '../../../store/catalog/records/bucket-log.ts';
import type { LogPosition } from '../../../store/catalog/records/bucket-sites.ts';
import { readLog } from '../protocol/messages.ts';
import { compareQuotaOnce, followQuota, lacksQuota } from './follow-quota.ts';
import type { LinkRun } from './link-run.ts';
import { receive, type Step } from './receive.ts';
import { beginScan, continueScan, endScan, isOutdatedVersion } from './scan.ts';

const pollMs = 10_000;

/** Runs until it fails or is aborted. `onScan` is called when a scan begins or ends. */
export async function replicate(run: LinkRun, onScan: (event: 'began' | 'ended') => void): Promise<never> {
  try {
    return await scanAndFollow(run, onScan);
  } catch (error) {
    // If another process has taken over the link, its commits look like differences from the source. Report the
    // takeover instead, so that the link does not stop for a false reason.
    if (isCopysetError(error, 'site.refused')) await run.throwIfOvertaken();
    throw error;
  }
}

async function scanAndFollow(run: LinkRun, onScan: (event: 'began' | 'ended') => void): Promise<never> {
  for (let needsScan = run.link.applied === undefined; ;) {
    if (needsScan) {
      await beginScan(run);
      onScan('began');
    }
    await compareQuotaOnce(run);
    await continueScan(run);
    needsScan = (await followLog(run)) === 'needs-scan';
    run.followedAtMs = run.deps.context.clock.monotonicMs();
    if (needsScan || run.link.scan?.phase !== 'replay') continue;
    await endScan(run);
    onScan('ended');
  }
}

/** Why the pages have ended. `quotaOf` is the home's record in the next page, if this site lacks its quota. */
type Outcome = { isTrimmed?: boolean; quotaOf?: BucketRecord };

async function followLog(run: LinkRun): Promise<'needs-scan' | 'replayed'> {
  try {
    for (;;) {
      const outcome: Outcome = {};
      await receive(run, (call) => pagesOfLog(run, outcome, call));
      if (outcome.quotaOf === undefined) return outcome.isTrimmed === true ? 'needs-scan' : 'replayed';
      await followQuota(run, outcome.quotaOf);
    }
  } catch (error) {
    // The source no longer has the blocks of a version in its log. Skipping that version would apply the later deletes
    // without it, and could leave no complete checkpoint. A scan is safe, because it removes versions only after it has
    // added the new ones.
    if (await isOutdatedVersion(run, error)) return 'needs-scan';
    throw error;
  }
}

/** Yields the changes after the link's position. It ends with an outcome, or at what a scan has seen. */
async function* pagesOfLog(run: LinkRun, outcome: Outcome, call: CallOptions): AsyncGenerator<Step[]> {
  const { scan } = run.link;
  const until = scan?.seen.sequence ?? Number.POSITIVE_INFINITY;
  let after = present(run.link.applied, 'the position of the link');
  let skipped = run.link.appliedOfNext;
  // The first call does not wait for new changes, so that a link which has recovered soon clears its problem.
  for (let waitMs = 0; after.sequence < until; waitMs = pollMs) {
    const seen = scan?.seen ?? (skipped > 0 ? run.link.endOfNext : undefined);
    const { isTrimmed, batches } = await run.ask(readLog, { after, seen, waitMs }, call);
    outcome.isTrimmed = isTrimmed;
    if (isTrimmed) return;
    if (batches.length === 0 && run.link.applied?.sequence === after.sequence) {
      run.deps.onProgress();
      await run.deps.findWatch?.()?.untilChanged(run.bucket.id, after, call);
    }
    const steps: Step[] = [];
    for (const batch of batches) {
      // A scan that goes on afterwards must have seen nothing beyond the position with which it detects a restore.
      if (after.sequence === until && scan?.phase !== 'replay') break;
      if (batch.end.sequence !== after.sequence + 1)
        throw new CopysetError('site.refused', `Site ${run.deps.source} sent a log with a gap`);
      steps.push(...stepsOf(batch, after).slice(skipped));
      after = batch.end;
      skipped = 0;
    }
    const settings = steps.findLast(({ change }) => change.settings !== undefined)?.change.settings;
    if (settings !== undefined && (await lacksQuota(run, settings))) {
      outcome.quotaOf = settings;
      return;
    }
    yield steps;
  }
}

function stepsOf({ changes, end }: LogBatch, start: LogPosition): Step[] {
  return changes.map((change, at) => {
    const isLast = at === changes.length - 1;
    if (isLast) return { change, link: { applied: end, appliedOfNext: 0, endOfNext: undefined } };
    return { change, link: { applied: start, appliedOfNext: at + 1, endOfNext: end } };
  });
}
