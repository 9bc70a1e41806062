/**
 * Keeps the jobs of replicated buckets running: a keeper of the roles for each bucket, and on the coordinator a link
 * from each of its sources. All jobs of a bucket are restarted when this site's role in it changes.
 */

import type { Semaphore } from '../../../base/async/semaphore.ts';
import { hex } from '../../../base/bytes.ts';
import type { BackgroundJob, JobRules } from '../../../base/jobs/runner.ts';
import { rolesCodec } from '../../../store/catalog/records/bucket-sites.ts';
import { type ReplicatedBucket, sourcesOf } from '../../../store/catalog/replicated.ts';
import type { BlockDependencies } from '../blocks/intakes.ts';
import type { GroupView } from '../peers.ts';
import { RoleKeeper } from '../roles/role-keeper.ts';
import type { SetKeepers } from '../roles/sets/set-keepers.ts';
import { Link } from './link.ts';
import { newSmallMemory } from './link-run.ts';
import { LogWatch } from './log-watch.ts';
import { watchUnseenWrites } from './unseen-writes.ts';

/** An idle link reports every second. With many links they report less often, to bound the commits that this takes. */
const minReportPeriodMs = 1_000;
const reportPeriodMsPerLink = 50;

/** Up to this many links from one site each poll their own log, which saves a round trip after a quiet time. */
const maxPollingLinks = 32;
/** Jobs make their first calls in waves, because each concurrent call needs a connection and its handshake. */
const wave = { jobs: 32, pauseMs: 200 };

/** Returns a function that says when the next of the new jobs begins. */
function inWaves(): () => Pick<JobRules, 'firstPauseMs'> {
  let started = 0;
  return () => {
    const firstPauseMs = Math.floor(started++ / wave.jobs) * wave.pauseMs;
    return firstPauseMs === 0 ? {} : { firstPauseMs };
  };
}

type Job = LogWatch | Link | RoleKeeper | BackgroundJob;

export class Links {
  readonly #deps: BlockDependencies;
  readonly #sets: SetKeepers;
  /** The running jobs. Each key contains everything that its job depends on, so a change of that restarts the job. */
  readonly #running = new Map<string, Job>();
  readonly #smallMemory = new Map<string, Semaphore>();
  #linkCount = 0;

  constructor(deps: BlockDependencies, sets: SetKeepers) {
    this.#deps = deps;
    this.#sets = sets;
  }

  /** Starts what is missing and stops everything else. Without a group, nothing runs. Calls must not overlap. */
  async run(group: GroupView | undefined, buckets: readonly ReplicatedBucket[]): Promise<void> {
    const wanted = group === undefined ? new Map<string, never>() : this.#plan(group, buckets);
    const unwanted = [...this.#running].filter(([name]) => !wanted.has(name));
    for (const [name] of unwanted) this.#running.delete(name);
    await Promise.all(unwanted.map(([, job]) => job.stop()));
    for (const [name, start] of wanted) this.#running.getOrInsertComputed(name, start);
  }

  #plan({ self }: GroupView, buckets: readonly ReplicatedBucket[]): Map<string, () => Job> {
    const deps = this.#deps;
    const periodMs = () => Math.max(minReportPeriodMs, reportPeriodMsPerLink * this.#linkCount);
    const wanted = new Map<string, () => Job>();
    const [nextKeeper, nextLink] = [inWaves(), inWaves()];
    const linkCounts = new Map<string, number>();
    // Writes wait for the links of standbys, so those begin first.
    const rankOf = ({ sites }: ReplicatedBucket) => Number(sites.standby === undefined);
    for (const bucket of buckets.toSorted((left, right) => rankOf(left) - rankOf(right))) {
      const { id, sites } = bucket;
      const part = [self.number, id, hex(rolesCodec.encode(sites)), sites.ticket, sites.hold === 'restored'].join(' ');
      const arbiterProblem = () => this.#sets.problemOf(bucket)?.message;
      wanted.set(
        `roles ${part} ${sites.hold} ${sites.isUnconfirmed}`,
        () => new RoleKeeper(deps, bucket, nextKeeper()),
      );
      for (const { site } of deps.isCoordinator() ? (bucket.unseenWrites ?? []) : [])
        wanted.set(`unseen ${id} ${site}`, () => watchUnseenWrites(deps, bucket.name, site));
      for (const source of deps.isCoordinator() ? sourcesOf(sites) : []) {
        const smallMemory = this.#smallMemory.getOrInsertComputed(source, newSmallMemory);
        const findWatch = () => this.#running.get(`watch ${source}`) as LogWatch | undefined;
        const link = { self, periodMs, arbiterProblem, findWatch, smallMemory, source, bucket };
        wanted.set(`link ${part} ${source}`, () => new Link({ ...deps, ...link, start: nextLink() }));
        linkCounts.set(source, (linkCounts.get(source) ?? 0) + 1);
      }
    }
    for (const [source, count] of linkCounts)
      if (count > maxPollingLinks) wanted.set(`watch ${source}`, () => new LogWatch(deps, source));
    this.#linkCount = linkCounts.values().reduce((sum, count) => sum + count, 0);
    return wanted;
  }
}
