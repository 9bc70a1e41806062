/**
 * Lets weeks pass. At every stop, nothing may have ended early. In a drill, the healthy sites must also have done all
 * that is due. In a random run, other faults may keep them from it, so that is checked after the recovery.
 */
import { pick, type Random, shuffled } from '../../../src/base/random.ts';
import { dayMs } from '../../../src/base/units.ts';
import type { Host } from '../backends/backend.ts';
import { attempt, eventually, ignoreUnavailable, readyNode } from '../checks/deferred.ts';
import { sessionAt } from '../checks/reader.ts';
import { put, remove } from '../clients/objects.ts';
import type { Site } from '../deployment/deployment.ts';
import { localBucketOf } from '../deployment/plan.ts';
import { SnapshotWatch } from '../restores/snapshots.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { Calendar, confirmDates, fewStops, hasTrueDate, maxRunDays, noon, stops } from './calendar.ts';
import { bulkBytesIn, Cohort } from './cohort.ts';
import { type Credential, checkCredential, issueCredentials } from './credentials.ts';
import { Deletes } from './deletes.ts';
import {
  liveBytesOf,
  statusOf,
  untilBackedUp,
  untilCompacted,
  untilCompared,
  untilScrubbed,
} from './scheduled-jobs.ts';

const lastDay = Math.max(...stops);

export class Weeks {
  /** The site in which the specimens are written. */
  readonly home: Site;
  readonly replica: Site | undefined;
  /** Undefined if other faults have kept the specimens from being written. */
  cohort: Cohort | undefined;
  readonly #world: World;
  readonly #random: Random;
  readonly #calendar: Calendar;
  readonly #isDrill: boolean;
  readonly #snapshots: ReadonlyMap<Site, SnapshotWatch>;
  /** The size of each site's blocks before the largest specimen expires. */
  readonly #fullBytes = new Map<Site, number>();
  #credentials: Credential[] = [];
  #deletes: Deletes | undefined;

  /** Leaps to day 0, and writes the specimens. Returns undefined if the run would become too long. */
  static async begin(world: World, random: Random): Promise<Weeks | undefined> {
    const ageDays = (now() - (world.history.objects[0]?.write.calledMs ?? now())) / dayMs;
    if (ageDays + lastDay + 1 > maxRunDays) return undefined;
    const weeks = new Weeks(world, random);
    await weeks.#calendar.leapTo(noon);
    await attempt(world, () => weeks.#prepare());
    return weeks;
  }

  private constructor(world: World, random: Random) {
    const { sites } = world.deployment;
    this.#world = world;
    this.#random = random;
    this.#calendar = new Calendar(world);
    this.#isDrill = world.plan.drill !== undefined;
    this.home = this.#isDrill ? (sites[0] as Site) : pick(random, sites);
    this.replica = sites.findLast((site) => site !== this.home);
    this.#snapshots = new Map(sites.map((site) => [site, new SnapshotWatch(world, site)]));
  }

  async #prepare(): Promise<void> {
    const world = this.#world;
    if (!hasTrueDate(this.home)) return;
    await confirmDates(world);
    const cohort = await Cohort.create(world, this.home, this.#calendar, this.#random);
    this.cohort = cohort;
    this.#credentials = await issueCredentials(cohort.plain.bucket);
    if (!this.#isDrill || this.replica === undefined) return;
    for (const site of world.deployment.sites) await cohort.untilUpToDate(site);
    this.#deletes = new Deletes(cohort.plain.bucket, this.replica, this.#random);
    await this.#deletes.make();
    await this.#untilScansHaveEnded(this.replica);
  }

  /** During a scan the home answers the replica's reads, so they do not show that the replica can serve alone. */
  async #untilScansHaveEnded(replica: Site): Promise<void> {
    await eventually(this.#world, 'first copy of the specimens', async () => {
      const { replication = [] } = await statusOf(replica);
      const late = replication.find(({ links }) => links.some(({ watermarkMs }) => watermarkMs === undefined));
      return late && `${replica.name} is still scanning ${late.bucket}.`;
    });
  }

  /** `troubled` are the machines that are away, or whose clocks are wrong. Returns the number of days. */
  async pass(troubled: readonly Host[]): Promise<number> {
    const world = this.#world;
    const { sites } = world.deployment;
    const isHealthy = ({ nodes }: Site) =>
      2 * nodes.filter(({ host }) => troubled.includes(host)).length < nodes.length;
    const healthySites = this.#isDrill ? sites.filter(isHealthy) : [];
    const all = troubled.length === 0 ? stops : fewStops;
    const days = this.#isDrill ? all : all.slice(0, 2 + this.#random.integer(all.length));
    for (const day of days) {
      if (world.timeline.findings.length > 0) break;
      await this.#calendar.leapTo(day);
      await this.cohort?.checkNothingIsEarly().catch(ignoreUnavailable);
      await attempt(world, async () => {
        for (const site of healthySites) await this.#checkSchedules(site, healthySites);
        if (this.#isDrill && troubled.length === 0) await this.#checkUpkeep(day);
        if (healthySites.includes(this.home) && this.replica !== undefined && !isHealthy(this.replica))
          await this.#deletes?.checkLog(day > 30 + noon ? 'dropped' : 'kept');
      });
      await Promise.all(sites.map((site) => this.#visit(site, healthySites.includes(site)).catch(ignoreUnavailable)));
      if (Math.floor(day) === 1 && hasTrueDate(this.home)) await this.cohort?.intervene().catch(ignoreUnavailable);
    }
    world.whenHealthy.push(() => this.#checkAfterwards(this.#isDrill && troubled.length === 0));
    return Math.floor(this.#calendar.today);
  }

  /** These checks hold whatever else is wrong. The write and the delete make the snapshots of all stops differ. */
  async #visit(site: Site, isHealthy: boolean): Promise<void> {
    const world = this.#world;
    for (const credential of this.#credentials) await checkCredential(world, site, credential, isHealthy);
    await this.#snapshots.get(site)?.look();
    const session = sessionAt(world, await readyNode(site), localBucketOf(site.name), world.tenants[0]);
    await remove(session, this.#random);
    await put(session, this.#random, 20_000);
  }

  async #checkSchedules(site: Site, healthySites: readonly Site[]): Promise<void> {
    if (healthySites.includes(this.home)) await this.cohort?.untilUpToDate(site);
    await untilBackedUp(this.#world, site);
    await this.#snapshots.get(site)?.untilPruned();
  }

  /** This work needs all machines. */
  async #checkUpkeep(day: number): Promise<void> {
    const world = this.#world;
    if (day < 1) await this.#deletes?.checkWithinTheDay();
    if (Math.floor(day) === 1) await this.#deletes?.checkAfterTheDay();
    for (const site of world.deployment.sites) {
      if (day < 2) this.#fullBytes.set(site, await liveBytesOf(site));
      if (day > 16) await untilScrubbed(world, site);
      if (day > 16) await untilCompared(world, site);
      if (Math.floor(day) === 16) await this.#untilSpaceIsFree(site);
    }
    if (day !== lastDay) return;
    await this.cohort?.untilMarkersAreGone();
    await this.#deletes?.untilTombstoneIsDropped();
  }

  async #untilSpaceIsFree(site: Site): Promise<void> {
    await eventually(this.#world, 'collection of expired data', async () => {
      const freedBytes = (this.#fullBytes.get(site) ?? 0) - (await liveBytesOf(site));
      return freedBytes > bulkBytesIn(this.#world) / 2 ? undefined : `${site.name} has freed only ${freedBytes} bytes.`;
    });
    await untilCompacted(this.#world, site);
  }

  async #checkAfterwards(wasAllHealthy: boolean): Promise<void> {
    const { cohort } = this;
    await confirmDates(this.#world);
    if (cohort?.isIntact) {
      await cohort.checkNothingIsEarly();
      const holders = await cohort.holders();
      for (const site of holders) await cohort.untilUpToDate(site);
      for (const site of holders) await cohort.checkContents(site);
    }
    const count = wasAllHealthy ? Infinity : 2;
    await this.#snapshots
      .get(this.home)
      ?.restore(wasAllHealthy ? 'time' : 'id', (all) => shuffled(this.#random, all).slice(0, count));
  }
}
