/**
 * Keeps one link running for each bucket of which this site is a replica, and creates the replicas that are missing.
 */
import type { CallOptions } from '../base/async/abort.ts';
import { isCopysetError } from '../base/errors.ts';
import { getOrCreate } from '../base/memoize.ts';
import { bucketCodec, bucketKey } from '../catalog/records/bucket.ts';
import type { ReplicatedBucket } from '../catalog/replicated.ts';
import { readRecord } from '../catalog/stored.ts';
import { BackgroundJob } from '../jobs/background-job.ts';
import { acceptOffer } from './bucket-sites.ts';
import { Link } from './link/link.ts';
import { Inbound } from './link/link-run.ts';
import { listReplicated, readHead, reportProgress } from './link/messages.ts';
import { independentCopy } from './link/problems.ts';
import { ask, type GroupView } from './peers.ts';
import type { ReplicationOptions } from './replication.ts';

const discoveryPauseMs = 2_000;
/** An idle link reports every second. With many links they report less often, to bound the commits that this takes. */
const minReportPeriodMs = 1_000;
const reportPeriodMsPerLink = 50;

export class Links {
  readonly #options: ReplicationOptions;
  /** The links and the jobs that look for missing replicas, by a text that changes when they must be restarted. */
  readonly #running = new Map<string, { stop(): Promise<void> }>();
  readonly #inbound = new Map<string, Inbound>();

  constructor(options: ReplicationOptions) {
    this.#options = options;
  }

  /** Starts what is missing and stops everything else. Without a group, nothing runs. Calls must not overlap. */
  async run(group: GroupView | undefined, replicas: readonly ReplicatedBucket[]): Promise<void> {
    const wanted = group === undefined ? new Map<string, never>() : this.#plan(group, replicas);
    const unwanted = [...this.#running].filter(([name]) => !wanted.has(name));
    for (const [name] of unwanted) this.#running.delete(name);
    await Promise.all(unwanted.map(([, job]) => job.stop()));
    for (const [name, start] of wanted) getOrCreate(this.#running, name, start);
  }

  receivedBytes(): ReadonlyMap<string, number> {
    return new Map([...this.#inbound].map(([site, { receivedBytes }]) => [site, receivedBytes]));
  }

  #plan(group: GroupView, replicas: readonly ReplicatedBucket[]): Map<string, () => { stop(): Promise<void> }> {
    const { context, peers, log, wallMs } = this.#options;
    const { self } = group;
    const periodMs = () => Math.max(minReportPeriodMs, reportPeriodMsPerLink * this.#running.size);
    const wanted = new Map<string, () => { stop(): Promise<void> }>();
    for (const { name, id, sites } of replicas) {
      const inbound = getOrCreate(this.#inbound, sites.home, () => new Inbound());
      const link = { context, peers, log, wallMs, self, periodMs, inbound, home: sites.home, bucket: { name, id } };
      wanted.set(`${self.number} ${sites.home} ${id}`, () => new Link(link));
    }
    for (const { name: site } of group.sites.filter(({ name }) => name !== self.name)) {
      const round = (signal: AbortSignal) => this.#createMissing(group, site, { signal });
      const job = { name: 'search for replicated buckets', clock: context.clock, log: log.with({ site }), round };
      wanted.set(`${self.number} ${site}`, () => new BackgroundJob({ ...job, pauseMs: discoveryPauseMs }));
    }
    return wanted;
  }

  /**
   * A site lacks a replica if it was rebuilt, if it was restored from an old copy, or if it missed the home's offer.
   */
  async #createMissing(group: GroupView, site: string, options: CallOptions): Promise<void> {
    const { context, peers } = this.#options;
    try {
      for (const name of (await ask({ peers, site }, listReplicated, {}, options)).buckets) {
        const own = (await readRecord(context.kv, bucketCodec, bucketKey(name.name), options))?.record;
        if (own?.id === name.id && own.sites?.home === site) continue;
        if (own !== undefined) {
          // Without a report, the home would take this site for unreachable.
          const problem = `${independentCopy(name.name, group.self.name).message}.`;
          const progress = { isScanning: true, leftVersions: 0, leftBytes: 0, periodMs: discoveryPauseMs, problem };
          await ask({ peers, site }, reportProgress, { ...name, ...progress }, options);
          continue;
        }
        const { bucket } = await ask({ peers, site }, readHead, { ...name, beginsScan: false }, options);
        await acceptOffer({ context, group }, { bucket, home: site }, options);
      }
    } catch (error) {
      // The status of the group already shows these problems.
      if (!isCopysetError(error, 'site.unreachable', 'site.refused')) throw error;
    }
  }
}
