/**
 * Three simulated sites with an arbiter, in which any site may write or become the home. ledger.ts checks each commit.
 */
import { isDeepStrictEqual } from 'node:util';
import { assert, present } from '../../../src/base/assert.ts';
import type { CallOptions } from '../../../src/base/async/abort.ts';
import { deadline } from '../../../src/base/clock.ts';
import { CopysetError } from '../../../src/base/errors.ts';
import { pick } from '../../../src/base/random.ts';
import type { Replication } from '../../../src/features/sites/replication.ts';
import type { BucketSites } from '../../../src/store/catalog/records/bucket-sites.ts';
import { type Kv, withCommit } from '../../../src/store/kv/kv.ts';
import { MemoryKv } from '../../../src/store/kv/memory/memory-kv.ts';
import { createObjectStore } from '../../../src/store/object/object-store.ts';
import type { ObjectStore } from '../../../src/store/object/store.ts';
import type { Running, SimSite } from '../sites/site.ts';
import { bucket, World, type WorldOptions } from '../sites/world.ts';
import { Tally } from '../tally.ts';
import { identityOf, Ledger } from './ledger.ts';
import { Membership } from './membership.ts';
import type { Request } from './risks.ts';

export const siteNames: readonly string[] = ['a', 'b', 'c'];

/** A real restore takes longer than the clocks are apart. Otherwise the site could give out version ids again. */
const restoreMs = 45 * 60_000;

export class Group {
  readonly world: World;
  readonly ledger: Ledger;
  readonly membership: Membership;
  readonly tally = new Tally();
  /** The names of the sites that cannot reach the arbiter. */
  readonly withoutArbiter = new Set<string>();
  /** Whether the system time of any site has jumped. */
  hasClockJumped = false;
  readonly #arbiter: Kv;
  #moment = Promise.withResolvers<void>();

  constructor(options: Pick<WorldOptions, 'seed' | 'nodes' | 'limits' | 'trace'>) {
    this.ledger = new Ledger(this.fail.bind(this), (event, details) => {
      if (event !== '') this.tally.happened(event, '');
      this.world.trace(details || event);
    });
    this.world = new World({
      ...options,
      onCommit: ({ name }, commit) => {
        const before = this.rolesIn(name);
        this.ledger.onCommit(name, commit);
        if (before !== this.rolesIn(name) && !isDeepStrictEqual(before, this.rolesIn(name))) this.announceMoment();
      },
    });
    this.membership = new Membership(this.world);
    this.ledger.isInGroupOf = (site, other) =>
      this.membership.viewOf(this.world.site(site))?.sites.some(({ name }) => name === other) === true;
    this.ledger.isForcedOut = (site) => this.membership.lists.get(site)?.forcedOut.includes(site) === true;
    this.#arbiter = new MemoryKv({ random: this.world.random });
    for (const site of this.world.sites.values()) {
      site.reservesStamps = true;
      site.arbiter = this.#arbiterOf(site);
    }
  }

  /** Starts the sites and creates the bucket in site `a`. Throws at the end if any rule was broken. */
  run(story: () => Promise<void>): Promise<void> {
    const { world } = this;
    return world.run(async () => {
      for (const site of world.sites.values()) await site.start();
      await world.inSite(world.site('a'), ({ store }) => store.createBucket(bucket));
      await Promise.race([story(), this.membership.spread()]);
    });
  }

  fail(what: string): void {
    this.world.trace(`VIOLATION: ${what}`);
    this.world.history.violations.push(`at ${this.world.time.nowMs} ms, ${what}`);
  }

  /** Resolves when a site has just started or stored new roles. Races are most likely at such moments. */
  nextMoment(): Promise<void> {
    return this.#moment.promise;
  }

  announceMoment(): void {
    this.#moment.resolve();
    this.#moment = Promise.withResolvers();
  }

  /** The roles as the site knows them. */
  rolesIn(site: string): BucketSites | undefined {
    return this.ledger.holdingsOf(site).bucket?.sites;
  }

  /** The home, according to the site that has the newest roles. */
  get home(): string {
    const known = siteNames.flatMap((site) => this.rolesIn(site) ?? []).filter(({ replicas }) => replicas.length > 0);
    const rank = ({ epoch, epochSite = 0, changeCount }: BucketSites) => (epoch * 256 - epochSite) * 1e6 + changeCount;
    return known.toSorted((left, right) => rank(right) - rank(left))[0]?.home ?? 'a';
  }

  /** Runs a call in any node of the site. Rejects if the site is down or crashes, or after `maxMs`. */
  async call<T>(
    name: string,
    work: (node: Replication, options: CallOptions, running: Running) => Promise<T>,
    maxMs = 20_000,
  ): Promise<T> {
    const { world } = this;
    const site = world.site(name);
    if (site.running === undefined) throw new CopysetError('site.unreachable', `site ${name} is down`);
    using limit = deadline(world.clock, maxMs, 'the call');
    const { signal } = limit;
    return await world.inSite(site, (running) => work(pick(world.random, running.nodes), { signal }, running));
  }

  /** Sends a client's request to the store that the S3 API would use, and tells the ledger about its commits. */
  async send<T>(request: Request, work: (store: ObjectStore, options: CallOptions) => Promise<T>, maxMs?: number) {
    const send = (node: Replication, options: CallOptions, { context }: Running) => {
      const kv = withCommit(context.kv, (commit, call) => {
        this.ledger.requests.set(identityOf(commit), request);
        return context.kv.commit(commit, call);
      });
      return work(node.guard(createObjectStore({ ...context, kv })), options);
    };
    const result = await this.call(request.site, send, maxMs);
    request.acknowledgedMs = this.world.site(request.site).systemMs;
    return result;
  }

  async status(site: string) {
    return (await this.call(site, (node, options) => node.status(options))).find((each) => each.bucket === bucket);
  }

  /** Copies the disks of a site as a snapshot would. The returned function puts that copy into the crashed site. */
  async backUp(name: string): Promise<() => Promise<void>> {
    const site = this.world.site(name);
    const holdings = this.ledger.copyOf(name);
    const { number } = site;
    const list = present(this.membership.lists.get(name), 'a list of sites');
    const disks = await site.copyDisks({ file: site.disks.file.clone(), volumes: site.disks.volumes });
    return async () => {
      assert(site.running === undefined, 'a site is down while it is restored');
      site.disks = await site.copyDisks(disks);
      site.number = number;
      this.membership.lists.set(name, list);
      this.hasClockJumped = true;
      this.ledger.restore(name, holdings);
      for (const each of this.world.sites.values()) each.clockErrorMs += restoreMs;
    };
  }

  #arbiterOf(site: SimSite): Pick<Kv, 'get' | 'commit'> {
    const { random } = this.world;
    const travel = async (options: CallOptions | undefined) => {
      // The calls of a crashed process never return.
      const { clock } = site.running ?? (await new Promise<never>(() => undefined));
      const isCut = this.withoutArbiter.has(site.name);
      await clock.sleep(isCut ? pick(random, [1, 5_000]) : 1 + random.integer(20), options);
      if (isCut) throw new CopysetError('kv.unreachable', 'the arbiter does not answer');
    };
    const call = async <T>(work: () => Promise<T>, options: CallOptions | undefined) => {
      await travel(options);
      const result = await work();
      await travel(options);
      return result;
    };
    return {
      get: (key, options) => call(() => this.#arbiter.get(key), options),
      commit: (commit, options) => call(() => this.#arbiter.commit(commit), options),
    };
  }
}
