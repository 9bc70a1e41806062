/** Runs the jobs of the sets that this site takes part in, and says what they mean for each bucket. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { throwIfBug } from '../../../../base/errors.ts';
import type { JobRules, JobRunner } from '../../../../base/jobs/runner.ts';
import { hourMs } from '../../../../base/units.ts';
import { type Issue, issue } from '../../../../contracts/admin/issues.ts';
import type { ReplicatedBucket } from '../../../../store/catalog/replicated.ts';
import type { GroupView } from '../../peers.ts';
import { setOf, targetSetOf } from '../../protocol/core/sets.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import { heartbeatMs, isClaim, maxSilenceMs, Silence } from './arbiter.ts';
import { HomeKeeper } from './home-keeper.ts';
import type { Leases } from './leases.ts';
import { type Sides, sidesWith } from './records.ts';
import { takenOverBy } from './release.ts';
import { StandbyWatch } from './standby-watch.ts';

type Running = { readonly home: HomeKeeper; readonly watch: StandbyWatch; readonly jobs: JobRunner };
type Round = (sides: Sides, options: CallOptions) => Promise<void>;

const rules = {
  withOldCatalog: 'run',
  pauseMs: heartbeatMs,
  isUrgent: true,
  measuresTime: true,
  stalledAfterMs: hourMs,
} as const;

export class SetKeepers {
  readonly #deps: SiteDependencies;
  readonly #leases: Leases;
  /** The map is keyed by the name of the other site. */
  readonly #running = new Map<string, Running>();

  constructor(deps: SiteDependencies, leases: Leases) {
    this.#deps = deps;
    this.#leases = leases;
  }

  /**
   * Starts what is missing and stops everything else. Two sites keep both of their sets, even if one has no buckets,
   * because a failover moves the buckets there.
   */
  async run(group: GroupView | undefined, buckets: readonly ReplicatedBucket[]): Promise<void> {
    const self = group?.self.name;
    const sets = buckets.flatMap(({ sites }) => targetSetOf(sites) ?? []);
    const others = sets.flatMap(({ home, standby }) => (home === self ? standby : standby === self ? home : []));
    const sites = new Set(group?.partner === undefined ? others : [group.partner, ...others]);
    for (const [site, { jobs }] of this.#running) if (!sites.has(site) && this.#running.delete(site)) await jobs.stop();
    for (const site of sites) {
      this.#running.getOrInsertComputed(site, () => this.#start(site));
      this.#leases.renew(site);
    }
  }

  #start(site: string): Running {
    const deps = this.#deps;
    const jobs = deps.runner.group({ subject: { site } });
    const [home, watch] = [new HomeKeeper(), new StandbyWatch(new Silence(deps.context.clock))];
    // The status of the buckets and of the arbiter shows why a round fails.
    const every = (name: string, on: JobRules['on'], round: Round) =>
      jobs.every(name, { ...rules, on }, (call) =>
        sidesWith(deps, site, call)
          .then((sides) => round(sides, call))
          .catch(throwIfBug),
      );
    every('heartbeat at the arbiter', 'every-node', (sides, call) => home.heartbeat(sides, call));
    every('failover set', 'coordinator', (sides, call) => home.round(sides, call));
    every('watch of the home', 'every-node', (sides, call) => watch.round(sides, call));
    return { home, watch, jobs };
  }

  /** The time for which the heartbeat of `site` has stood still, as far as this node can see it now. */
  silenceOf(site: string): number {
    const watch = this.#running.get(site)?.watch;
    return watch?.failure === undefined && watch?.seen?.record !== undefined ? watch.silence.ms : 0;
  }

  /** Whether the arbiter would let this site take over the set of `site`. Without the arbiter, it assumes so. */
  isReadyFor(site: string): boolean {
    const watch = this.#running.get(site)?.watch;
    return watch?.seen?.isReady ?? watch?.failure !== undefined;
  }

  /** Says why the bucket's automatic failover does not work at the moment. */
  problemOf(bucket: ReplicatedBucket): Issue | undefined {
    const { name, sites } = bucket;
    const set = targetSetOf(sites);
    const home = set?.home === sites.self ? this.#running.get(set.standby)?.home : undefined;
    const watch = set?.standby === sites.self ? this.#running.get(set.home)?.watch : undefined;
    const { failure } = home ?? watch ?? {};
    if (failure !== undefined)
      return issue(
        'arbiter.failed',
        { buckets: [name] },
        `Bucket ${name} cannot fail over automatically at the moment: ${failure}.`,
      );
    if (set === undefined || setOf(sites) === undefined) return undefined;
    if (isClaim(home?.foreign)) return takenOverBy(name, set.standby);
    if (home?.staleBucket !== undefined) return onlyInStandby(bucket, home.staleBucket);
    if (watch?.seen?.isReady !== false || sites.standby?.state !== 'ready') return undefined;
    const isSilent = watch.silence.ms >= maxSilenceMs && watch.seen.record?.state !== 'released';
    return isSilent ? unknownToArbiter(bucket) : undefined;
  }

  /** Whether the arbiter says that `site` may go on without this one. */
  isReleasedBy(site: string): boolean {
    return this.#running.get(site)?.watch.seen?.record?.state === 'released';
  }
}

function onlyInStandby({ name, sites: { self, standby } }: ReplicatedBucket, stale: string): Issue {
  return issue(
    'replication.standby_not_ready',
    { site: standby?.site, buckets: [name] },
    `Bucket ${name} does not fail over, because site ${standby?.site} has a copy of s3://${stale} that site ${self} ` +
      `no longer replicates. \`copyset status\` in site ${standby?.site} says how to keep that copy.`,
  );
}

function unknownToArbiter({ name, sites: { home, self } }: ReplicatedBucket): Issue {
  return issue(
    'arbiter.disagrees',
    { site: home, buckets: [name] },
    `Site ${self} will not take over bucket ${name} by itself, because the arbiter does not name it as a standby ` +
      `that has every write. Check that sites ${home} and ${self} use the same arbiter.`,
  );
}
