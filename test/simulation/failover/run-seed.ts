/**
 * One seed of the simulation of multi-primary buckets and failovers. Clients write in three sites whose clocks are up
 * to ten minutes apart, while faults strike and an operator does what the status says. ledger.ts checks every commit.
 * In the end all sites must be equal, and no tombstone or log may be left.
 *
 *     node test/simulation/failover/run-seed.ts 17         # replays seed 17 with a trace
 *     node test/simulation/failover/run-seed.ts 1 5000     # runs these seeds, one after the other
 */
import { raceAbort } from '../../../src/base/async/abort.ts';
import { throwIfBug } from '../../../src/base/errors.ts';
import { runShare, type Simulation } from '../seed-workers.ts';
import { bucket } from '../sites/world.ts';
import { Tally } from '../tally.ts';
import { Clients } from './clients.ts';
import { Faults, maxClockErrorMs } from './faults.ts';
import { Group, siteNames } from './group.ts';
import { Operator } from './operator.ts';
import { chooseSettings, type Settings } from './settings.ts';
import { checkSettled, findLeftovers, findUnsettled, findUnverified, untilNone } from './settled.ts';

export const failovers: Simulation = {
  runSeed,
  program: new URL('seed-worker.ts', import.meta.url),
  seedsPerWorker: 250,
};

const faultsPerSeed = 3;

export async function runSeed({ seed, trace }: Parameters<Simulation['runSeed']>[0]): Promise<Tally> {
  const settings = chooseSettings(seed);
  const group = new Group({ seed, trace, limits: settings.limits, nodes: settings.nodes });
  const { random, network, sites } = group.world;
  trace?.(JSON.stringify(settings));
  for (const site of sites.values()) {
    site.clockOffsetMs = random.integer(2 * maxClockErrorMs) - maxClockErrorMs;
    site.maxCatalogDelayMs = settings.maxCatalogDelayMs;
  }
  network.duplicateRate = settings.strayRate;
  network.lateRate = settings.strayRate;
  const story = new Story(group, settings);
  await group.run(() => story.tell());
  group.tally.happened('late or duplicated request', '', network.strayRequests);
  return group.tally;
}

class Story {
  readonly #group: Group;
  readonly #settings: Settings;
  readonly #operator: Operator;
  readonly #faults: Faults;
  readonly #clients: Clients;

  constructor(group: Group, settings: Settings) {
    this.#group = group;
    this.#settings = settings;
    this.#operator = new Operator(group, settings);
    this.#faults = new Faults(group, this.#operator, settings);
    this.#clients = new Clients(group);
  }

  async tell(): Promise<void> {
    const group = this.#group;
    const { random, clock } = group.world;
    if (this.#settings.isVersioned)
      await group.call('a', (_node, call, { store }) => store.changeBucket(bucket, { versioning: 'enabled' }, call));
    const stopOperator = this.#inAllSites(2_500, (site) => this.#operator.attend(site));
    const stopCollectors = this.#inAllSites(12_000, (site) =>
      group.call(site, async (_node, _call, { storage }) => {
        // A standby that needs space gives up the data of writes that are not committed yet.
        const isSpaceNeeded = random.float() < 0.5;
        const { purged } = await storage.collector.collect({ isSpaceNeeded: () => isSpaceNeeded });
        group.tally.happened('collected block', '', purged);
      }),
    );
    let stopClients = this.#startClients();
    await clock.sleep(random.integer(1_000));
    while (!(await this.#operator.replicate())) await clock.sleep(100);
    await clock.sleep(random.integer(3_000));
    for (let left = faultsPerSeed; left > 0; left--) {
      if (this.#settings.isRough && random.float() < 0.5) await this.#faults.backUp();
      if (this.#operator.sites.length < 3 && random.float() < 0.6) await this.#faults.addSites();
      await clock.sleep(random.integer(1_500));
      await this.#faults.strike();
      if (left > 1 && random.float() < 0.85) continue;
      await stopClients();
      await this.#settle();
      if (left > 1) stopClients = this.#startClients();
    }
    await this.#cleanUp();
    await Promise.all([stopOperator(), stopCollectors()]);
  }

  /** Each site has two clients. The second one aims at the moments in which the roles change. */
  #startClients(): () => Promise<unknown> {
    const group = this.#group;
    const { random, clock } = group.world;
    const stopFirst = this.#inAllSites(1_200, (site) => this.#clients.sendAny(site));
    const stopSecond = this.#inAllSites(100, async (site, signal) => {
      await raceAbort(group.nextMoment(), signal);
      await clock.sleep(random.integer(60));
      if (random.float() < 0.4) await this.#clients.sendAny(site);
    });
    return () => Promise.all([stopFirst(), stopSecond()]);
  }

  /** The operator adds missing sites and repeats an interrupted change. Everything else must heal by itself. */
  async #settle(): Promise<void> {
    const group = this.#group;
    let triedMs = Number.NEGATIVE_INFINITY;
    await untilNone(group, async () => {
      const { nowMs } = group.world.time;
      const isMissing = siteNames.some(
        (site) => group.rolesIn(site)?.replicas.length !== 2 || !group.membership.has(site),
      );
      const isInterrupted = group.rolesIn(group.home)?.isDraining === true;
      if ((isMissing || isInterrupted) && nowMs > triedMs + 2_000) {
        triedMs = nowMs;
        await this.#faults.addSites();
      }
      return await findUnsettled(group);
    });
    await checkSettled(group);
  }

  /**
   * Every site must accept writes again. A tombstone from a clock that was ahead is kept until that time, so all clocks
   * then jump past it.
   */
  async #cleanUp(): Promise<void> {
    const group = this.#group;
    const write = (site: string) => this.#clients.proveWritable(site).catch((error) => `site ${site} answers ${error}`);
    await Promise.all(siteNames.map((site) => untilNone(group, async () => (await write(site)) ?? undefined)));
    for (const site of group.world.sites.values()) site.clockErrorMs += 4 * faultsPerSeed * maxClockErrorMs;
    const keepsTombstones = this.#settings.limits.keepTombstonesMs > 0;
    await untilNone(group, async () => findLeftovers(group, { keepsTombstones }) ?? (await findUnsettled(group)));
    await checkSettled(group);
    await untilNone(group, () => findUnverified(group));
  }

  /** Repeats the work with random pauses, until the returned function is called. Only bugs count as failures. */
  #inAllSites(
    maxPauseMs: number,
    work: (site: string, signal: AbortSignal) => Promise<unknown>,
  ): () => Promise<unknown> {
    const { clock, random } = this.#group.world;
    const stop = new AbortController();
    const loops = siteNames.map(async (site) => {
      while (!stop.signal.aborted) {
        try {
          await clock
            .sleep(1 + random.integer(maxPauseMs), stop)
            .then(() => work(site, stop.signal))
            .catch(throwIfBug);
        } catch (error) {
          this.#group.fail(error instanceof Error ? (error.stack ?? error.message) : String(error));
        }
      }
    });
    return () => {
      stop.abort();
      return Promise.all(loops);
    };
  }
}

/** Runs a range of seeds on one core, and prints each failure and the counts. */
async function runRange(first: number, last: number): Promise<void> {
  const total = new Tally();
  let failed = 0;
  for (let from = first; from <= last; from += failovers.seedsPerWorker) {
    const length = Math.min(failovers.seedsPerWorker, last - from + 1);
    const seeds = Array.from({ length }, (_, index) => from + index);
    await runShare(
      seeds,
      (outcome) => {
        if ('counts' in outcome) return total.addAll(outcome.counts);
        failed += 1;
        console.log(`seed ${outcome.seed} failed: ${outcome.failure.split('\n')[0]}`);
      },
      failovers.program,
    );
    console.log(`seeds ${first} to ${seeds.at(-1)}: ${failed} failed`);
  }
  console.log(total.lines().join('\n'));
  if (failed > 0) process.exitCode = 1;
}

if (import.meta.main) {
  const [first = 1, last] = process.argv.slice(2).map(Number);
  await (last === undefined ? runSeed({ seed: first, trace: console.log }) : runRange(first, last));
}
