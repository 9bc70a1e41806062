/**
 * One seed of the simulation of sites. Clients write to the home while faults strike, garbage is collected everywhere,
 * and an operator does what the status says. In the end all sites must be equal and nothing may be left behind.
 */

import { present } from '../../../src/base/assert.ts';
import { throwIfBug } from '../../../src/base/errors.ts';
import { pick } from '../../../src/base/random.ts';
import { counted, versionCharge } from '../../../src/store/catalog/charges.ts';
import { quotaUsage, setQuota } from '../../../src/store/catalog/quotas.ts';
import { versionIdOf } from '../../../src/store/catalog/stamps.ts';
import { earlyPartsMs } from '../../../src/store/catalog/uploads.ts';
import type { Simulation } from '../seed-workers.ts';
import { Tally } from '../tally.ts';
import { areInSync, checkAssurances, checkBlocks, countBlocks, countRecords, linksOf } from './checks.ts';
import { Faults, replicateTo } from './faults.ts';
import type { Running, SimSite } from './site.ts';
import { randomRequest, writeLarge } from './workload.ts';
import { bucket, World } from './world.ts';

export const severalSites: Simulation = {
  runSeed,
  program: new URL('seed-worker.ts', import.meta.url),
  seedsPerWorker: 50,
};

const faultsPerSeed = 4;
/** A report that was sent before a restore can arrive this much later. */
const maxDelayMs = 2_000;

export async function runSeed({ seed, trace }: Parameters<Simulation['runSeed']>[0]): Promise<Tally> {
  const limits = {
    maxLogChanges: seed % 3 === 0 ? 12 : 1_000_000,
    keepTombstonesMs: seed % 4 < 2 ? 0 : 86_400_000,
    undoWindowMs: 60_000,
  };
  const nodes = [2, 3, 3][seed % 5] ?? 1;
  const world = new World({ seed, trace, limits, nodes });
  const story = new Story(world, { hasStandby: seed % 7 < 3, hasCarriers: nodes > 2 });
  story.faults.mayDiverge = limits.maxLogChanges < 1_000 && limits.keepTombstonesMs === 0;
  await world.run(() => story.tell());
  return story.tally;
}

class Story {
  readonly tally = new Tally();
  readonly faults: Faults;
  readonly #world: World;
  readonly #hasStandby: boolean;
  readonly #hasCarriers: boolean;
  #isWriting = true;
  #isOver = false;

  constructor(world: World, { hasStandby, hasCarriers }: Record<'hasStandby' | 'hasCarriers', boolean>) {
    this.#hasCarriers = hasCarriers;
    this.#hasStandby = hasStandby;
    this.#world = world;
    this.faults = new Faults(world);
  }

  async tell(): Promise<void> {
    const world = this.#world;
    const { home, random, clock } = world;
    for (const site of world.sites.values()) await site.start();
    await world.inSite(home, ({ store }) => store.createBucket(bucket));
    const clients = [1, 2].map(() =>
      this.#repeat(
        home,
        1_200,
        (running) => this.#request(running),
        () => this.#isWriting,
      ),
    );
    if (this.#hasCarriers) clients.push(...this.#troubleCarriers());
    const others = [...world.sites.values()].flatMap((site) => [
      this.#repeat(site, 9_000, (running) => this.#collect(running)),
      this.#repeat(site, 1_000, () => this.#check(site)),
      this.#repeat(site, 3_000, (running) => this.#operate(site, running)),
    ]);
    await clock.sleep(random.integer(5_000));
    await replicateTo(world, world.replicas);
    if (this.#hasStandby)
      await world.inSite(home, ({ nodes }) => present(nodes[0], 'a node').replicate(bucket, { standby: 'b' }));
    if (random.float() < 0.3)
      await world
        .inSite(world.site('b'), ({ storage }) => setQuota(storage.kv, bucket, 5_000, { clock }))
        .catch(throwIfBug);
    for (let count = 0; count < faultsPerSeed; count++) {
      await clock.sleep(random.integer(3_000));
      const [name, strike] = pick(random, Object.entries(this.faults.all));
      world.trace(`fault: ${name}`);
      this.tally.happened(name, '');
      await strike();
    }
    this.#isWriting = false;
    await Promise.all(clients);
    await this.#end();
    this.#isOver = true;
    await Promise.all(others);
    await this.#expireEarlyParts();
  }

  /** A further client writes large versions, and all sites lose nodes, in addition to the other faults. */
  #troubleCarriers(): Promise<void>[] {
    const world = this.#world;
    // A task must last long enough for a loss to strike it.
    world.network.bytesPerSecond = 4_000;
    const isWriting = () => this.#isWriting;
    const write = async ({ store, nodes }: Running) => {
      await writeLarge(pick(world.random, nodes).guard(store), world);
      this.tally.operated('large write');
    };
    const loseNode = async ({ cluster }: Running) => {
      this.tally.happened('lost node', '');
      await cluster.loseNode();
    };
    const losses = [...world.sites.values()].map((site) => this.#repeat(site, 6_000, loseNode, isWriting));
    return [this.#repeat(world.home, 3_000, write, isWriting), ...losses];
  }

  #checkCarriers(): void {
    for (const { name, clusterCounts } of this.#world.replicas) {
      if (clusterCounts.carriedBytes === 0) throw new Error(`only the coordinator of site ${name} has carried blocks`);
      this.tally.happened('calls between nodes that were cut off', '', clusterCounts.cutCalls);
    }
  }

  /** Replicas keep the data of unfinished writes for up to a week. They are down meanwhile, which is faster. */
  async #expireEarlyParts(): Promise<void> {
    const world = this.#world;
    const sites = [...world.sites.values()];
    const keeping = sites.filter((site) => site !== world.home && countRecords(site, 'part') > 0);
    if (keeping.length === 0) return;
    for (const site of sites) site.crash();
    await world.clock.sleep(earlyPartsMs.ofVersion);
    for (const site of keeping) {
      const { storage } = await site.start();
      await world.until('no early part is left behind', async () => {
        await storage.collector.collect();
        return countRecords(site, 'part') === 0 && (countRecords(site, 'object') > 0 || countBlocks(site) === 0);
      });
    }
  }

  async #end(): Promise<void> {
    const world = this.#world;
    const { home, history } = world;
    await replicateTo(world, world.replicas);
    // A standby has the uploads that faults have left open, with their parts and their share of its quota.
    await world.inSite(home, async ({ store }) => {
      const query = { prefix: '', delimiter: '', after: undefined, limit: 1_000 };
      for (const { key, id } of (await store.listUploads(bucket, query)).uploads)
        await store.abortUpload({ bucket, key, id });
    });
    await world.until('all sites are equal', () => areInSync(world));
    await world.until('the standby has no upload', () => countRecords(world.site('b'), 'upload') === 0);
    for (const site of world.sites.values()) await checkBlocks(world, site);
    if (this.#hasCarriers) this.#checkCarriers();
    await this.#checkQuota(world.site('b'));
    for (const version of history.stateOf(home).versions)
      await world.inSite(home, ({ store }) => store.delete(bucket, version.key, { versionId: versionIdOf(version) }));
    await world.until('all sites are empty', () => areInSync(world));
    // Unfinished uploads and versions that were set aside keep their blocks.
    const leftoversOf = (site: SimSite) => ({
      blocks: countRecords(site, 'object') + countRecords(site, 'part') > 0 ? 0 : countBlocks(site),
      batches: countRecords(site, 'bucketLog'),
    });
    const leftovers = () => [...world.sites.values()].map(leftoversOf);
    await world
      .until('nothing is left behind', () =>
        leftovers()
          .flatMap(Object.values)
          .every((count) => count === 0),
      )
      .catch((error: unknown) => Promise.reject(new Error(`${String(error)}: ${JSON.stringify(leftovers())}`)));
    this.tally.happened('scans', '', world.logs.filter((line) => line.includes('scan of the bucket began')).length);
    this.tally.happened('overflowing logs', '', world.logs.filter((line) => line.includes('trimmed before')).length);
  }

  async #checkQuota(site: SimSite): Promise<void> {
    const { bucket: record, versions } = this.#world.history.stateOf(site);
    const usage = await this.#world.inSite(site, ({ storage }) =>
      quotaUsage(storage.kv, present(record, 'the bucket')),
    );
    const bytes = versions.reduce((sum, version) => sum + versionCharge(counted(version)), 0);
    if (usage !== undefined && usage.bytes !== bytes)
      throw new Error(`the quota counts ${usage.bytes} of ${bytes} bytes`);
  }

  /** Repeats the work with random pauses, whenever its site is running. Only bugs count as failures. */
  async #repeat(
    site: SimSite,
    maxPauseMs: number,
    work: (running: Running) => Promise<unknown>,
    goesOn = () => !this.#isOver,
  ): Promise<void> {
    const world = this.#world;
    while (goesOn()) {
      await world.clock.sleep(1 + world.random.integer(maxPauseMs));
      if (site.running === undefined) continue;
      try {
        await world.inSite(site, work).catch(throwIfBug);
      } catch (error) {
        world.history.violations.push(error instanceof Error ? (error.stack ?? error.message) : String(error));
      }
    }
  }

  async #collect({ storage }: Running): Promise<void> {
    const isSpaceNeeded = this.#world.random.float() < 0.5;
    this.tally.collected(await storage.collector.collect({ isSpaceNeeded: () => isSpaceNeeded }));
  }

  async #request({ store, nodes }: Running): Promise<void> {
    const { name, send } = randomRequest(this.#world);
    await send(this.#hasStandby ? pick(this.#world.random, nodes).guard(store) : store);
    this.#world.trace(name);
    this.tally.operated(name);
  }

  async #check(site: SimSite): Promise<void> {
    const world = this.#world;
    const { forgotMs } = this.faults;
    const assurances = await checkAssurances(world, site, ({ to, lastContactMs = 0 }) => {
      const knowsOfLoss = site.name === to || lastContactMs > (forgotMs.get(to) ?? 0) + maxDelayMs;
      return knowsOfLoss && !this.faults.wasHomeRestored;
    });
    if (assurances > 0) this.tally.operated('check of assurances');
    if (site.running !== undefined && world.random.float() < 0.2) await checkBlocks(world, site);
  }

  /** The operator has restored the home on purpose, so its copy wins. */
  async #keepRestoredHome(): Promise<void> {
    const { home, history } = this.#world;
    if (history.stateOf(home).bucket?.sites?.hold !== 'restored') return;
    if (!this.faults.wasHomeRestored) throw new Error('the home takes itself for restored without a cause');
    await present(home.running?.nodes[0], 'a node').takeOver(bucket, { force: true });
    this.tally.operated('failover to the restored home');
  }

  async #operate(site: SimSite, { nodes }: Running): Promise<void> {
    if (site === this.#world.home) return this.#keepRestoredHome();
    const [link] = await linksOf(this.#world, site);
    if (link?.problem?.includes('copyset bucket rejoin') !== true) return;
    if (!this.faults.mayDiverge) throw new Error(`a link has stopped without a cause: ${link.problem}`);
    this.#world.trace(`rejoin of ${site.name}`);
    const report = await present(nodes[0], 'a node').rejoin(bucket);
    this.tally.operated('rejoin');
    this.tally.happened('versions set aside', '', report.setAside);
    this.tally.happened('undone deletes', '', report.undoneDeletes);
  }
}
