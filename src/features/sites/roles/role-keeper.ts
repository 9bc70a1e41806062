/**
 * Runs the steps that a bucket's roles still need from this site. Each step starts from the catalog alone, so it
 * continues after a crash. A keeper is replaced when the roles, this site's ticket or its hold change.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { deadline } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { JobRules, JobRunner } from '../../../base/jobs/runner.ts';
import { dayMs } from '../../../base/units.ts';
import type { BucketSites } from '../../../store/catalog/records/bucket-sites.ts';
import {
  isUnsettled,
  type ReplicatedBucket,
  readLinkReports,
  waitsToWrite,
} from '../../../store/catalog/replicated.ts';
import { releasesLostStandby } from '../protocol/core/change-roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { ignorePassing, type Partner } from './agree.ts';
import { becomeWriter } from './become-writer.ts';
import { confirmAt, explainNeed } from './catch-up.ts';
import { completeStandby } from './complete-standby.ts';
import { askForCopies } from './copies.ts';
import { finishDeletion } from './delete-bucket.ts';
import { untilDoneOrReleased } from './lost-standby.ts';
import { cancelMove, maxMoveMs } from './move-home.ts';
import { confirmBucket } from './names/confirm-bucket.ts';
import { heartbeatMs, maxSilenceMs } from './sets/arbiter.ts';
import { changeSites, findUnchanged } from './store-roles.ts';
import { finishTakeOver } from './take-over.ts';

const pauseMs = 250;
/** Writes begin to wait for a standby only if it is less than this far behind. */
const maxStandbyLagMs = 2_000;

export class RoleKeeper {
  readonly #jobs: JobRunner;

  /** `news` can delay only the call that tells the other sites of the roles. */
  constructor(deps: SiteDependencies, bucket: ReplicatedBucket, news: Pick<JobRules, 'firstPauseMs'>) {
    const { home, self, standby, replicas, hold } = bucket.sites;
    this.#jobs = deps.runner.group({ subject: { bucket: bucket.name } });
    const start = (
      name: string,
      rules: Omit<JobRules, 'withOldCatalog'>,
      work: (options: CallOptions) => Promise<unknown>,
    ) =>
      this.#jobs.every(name, { ...rules, withOldCatalog: 'run', isUrgent: true }, (call) =>
        work(call).catch(ignorePassing),
      );
    const reports = new Reports();
    if (hasWork(bucket.sites))
      start('roles', { on: 'coordinator', pauseMs, stalledAfterMs: dayMs }, (options) =>
        advance(deps, bucket, reports, options),
      );
    // The other sites would hear of new roles within seconds anyway, but their clients should not wait for that.
    if (home === self && deps.isCoordinator()) {
      const tell = (site: string, options: CallOptions) => askForCopies(deps, { site, buckets: [bucket] }, options);
      start('news of roles', { on: 'coordinator', pauseMs: dayMs, ...news }, (options) =>
        Promise.all(replicas.map((site) => tell(site, options))),
      );
    }
    if (hold === 'restored') return;
    if (home !== self || standby === undefined || standby.state === 'behind' || !releasesLostStandby(bucket.sites))
      return;
    start(
      'check of the standby',
      { on: 'coordinator', pauseMs: () => reports.periodMs, measuresTime: true },
      (options) => checkStandby({ deps, bucket, site: standby.site }, reports, options),
    );
  }

  async stop(): Promise<void> {
    await this.#jobs.stop();
  }
}

/** Tells for how long a standby has sent no report. It ignores their dates, which may be from another node's clock. */
class Reports {
  /** The time between two reports of an idle link. */
  periodMs = heartbeatMs;
  #last: { readonly contactMs: number | undefined; readonly seenMs: number } | undefined;

  async read({ deps, bucket, site }: Partner, options: CallOptions) {
    const { kv, clock } = deps.context;
    const report = (await readLinkReports(kv, bucket, options)).get(site)?.record;
    const nowMs = clock.monotonicMs();
    if (this.#last === undefined || this.#last.contactMs !== report?.contactMs)
      this.#last = { contactMs: report?.contactMs, seenMs: nowMs };
    this.periodMs = Math.max(heartbeatMs, report?.periodMs ?? 0);
    const quietMs = nowMs - this.#last.seenMs;
    return { report, quietMs, isOverdue: quietMs >= 3 * this.periodMs };
  }
}

/**
 * Has the standby confirm if its report is overdue or shows trouble. A bucket without requests thus releases a lost
 * standby, too.
 */
async function checkStandby(standby: Partner, reports: Reports, options: CallOptions): Promise<void> {
  const { report, isOverdue } = await reports.read(standby, options);
  if (!isOverdue && report?.problem === undefined && report?.isScanning !== true) return;
  // The standby has no copy of such a bucket, and its creation or deletion releases a standby that fails.
  if (isUnsettled((await findUnchanged(standby.deps.context.kv, standby.bucket, options)).record)) return;
  const probe = async (call: CallOptions) => {
    await confirmAt(standby, call).catch(explainNeed(standby));
    // A standby that answers but cannot call this site confirms an idle log, and yet can fetch no data.
    const now = await reports.read(standby, call);
    if (now.isOverdue && now.quietMs >= maxSilenceMs)
      throw new CopysetError('site.unreachable', `Site ${standby.site} sends no reports`);
  };
  await untilDoneOrReleased(standby, probe, options);
}

function hasWork(sites: BucketSites): boolean {
  if (sites.home !== sites.self) return waitsToWrite(sites);
  if (sites.hold !== undefined) return sites.hold !== 'restored';
  if (sites.isDeleting === true || sites.isUnconfirmed === true) return true;
  return sites.isEntering === true || (sites.standby !== undefined && sites.standby.state !== 'ready');
}

async function advance(
  deps: SiteDependencies,
  known: ReplicatedBucket,
  reports: Reports,
  options: CallOptions,
): Promise<void> {
  const { record: bucket } = await findUnchanged(deps.context.kv, known, options);
  const { home, self, isIncomplete, hold, holdUntilMs = 0 } = bucket.sites;
  if (home !== self) return isIncomplete === true ? undefined : becomeWriter(deps, bucket, options);
  if (hold === 'taking-over') return finishTakeOver(deps, bucket, options);
  if (hold === undefined && bucket.sites.isUnconfirmed === true)
    return void (await confirmBucket(deps, bucket, options));
  if (hold === undefined && bucket.sites.isDeleting === true) return finishDeletion(deps, bucket, options);
  if (hold === undefined) return armStandby(deps, bucket, reports, options);
  // A move that has passed its deadline was left by a process that crashed. A deadline too far in the future means that
  // the clock was set back, and must not keep the bucket held either.
  const leftMs = holdUntilMs - deps.wallMs();
  if (leftMs < 0 || leftMs > 3 * maxMoveMs) await cancelMove(deps, bucket, options);
}

/**
 * Moves the standby from `behind` to `arming`, or from `arming` to `ready`. In the state `arming`, every new write
 * waits for the standby. It is ready once it also has everything from before (complete-standby.ts), and the bucket then
 * enters its set.
 */
async function armStandby(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  reports: Reports,
  options: CallOptions,
): Promise<void> {
  const { clock } = deps.context;
  const { standby } = bucket.sites;
  if (standby === undefined) return;
  const { site } = standby;
  if (standby.state === 'behind') {
    const { report, isOverdue } = await reports.read({ deps, bucket, site }, options);
    if (report?.isScanning !== false || isOverdue) return;
    using limit = deadline(clock, maxStandbyLagMs, 'catching up', options);
    await confirmAt({ deps, bucket, site }, { signal: limit.signal });
  } else if (standby.state === 'arming' && !(await completeStandby({ deps, bucket, site }, options))) return;
  const state = standby.state === 'behind' ? 'arming' : 'ready';
  const isEntering = state === 'ready' ? undefined : bucket.sites.isEntering;
  const plan = (own: BucketSites) =>
    own.hold === undefined
      ? { sites: { ...own, standby: { site, state } as const, isEntering, changeCount: own.changeCount + 1 } }
      : undefined;
  await changeSites(deps, bucket, plan, options);
}
