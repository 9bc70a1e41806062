/**
 * Two buckets of specimens that age together. None may expire early, and those that are due must expire in every site.
 */
import type { Random } from '../../../src/base/random.ts';
import { MiB } from '../../../src/base/units.ts';
import { findText } from '../../support/client.ts';
import { attempt, command, eventually, readyNode, watchRollbacks } from '../checks/deferred.ts';
import { OwnBucket, timestampedName } from '../clients/own-bucket.ts';
import type { Site } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { chance } from '../deployment/plan.ts';
import type { World } from '../world.ts';
import type { Calendar } from './calendar.ts';
import { statusOf } from './scheduled-jobs.ts';
import {
  attackedPrefix,
  fillPlain,
  fillVersioned,
  intervene,
  type Specimen,
  SpecimenBucket,
  vanishingPrefix,
} from './specimens.ts';

/** `early` and `late` have a sentence for each specimen whose state does not fit the day. */
type Mismatches = { readonly early: string[]; readonly late: string[] };

/**
 * This much data expires on day 2. A drill looks for it in the size of the volumes, so it must dwarf what the tenants
 * write and delete meanwhile, which can include an upload of more than 5 MiB.
 */
export const bulkBytesIn = ({ plan }: World): number => (plan.drill === undefined ? 3 : 24) * MiB;

export class Cohort {
  readonly home: Site;
  readonly plain: SpecimenBucket;
  readonly #versioned: SpecimenBucket;
  readonly #world: World;
  readonly #calendar: Calendar;
  readonly #wasRolledBack: () => boolean;

  static async create(world: World, home: Site, calendar: Calendar, random: Random): Promise<Cohort> {
    const node = await readyNode(home);
    const cohort = new Cohort(world, node, calendar, random);
    const [plain, versioned] = [cohort.plain.bucket, cohort.#versioned.bucket];
    const [code] = Object.values(home.plan.codes ?? {});
    await command(world, node, `bucket create ${plain.name} ${code === undefined ? '' : `--erasure ${code}`}`);
    await versioned.must('PUT', '', undefined, { 'x-amz-bucket-object-lock-enabled': 'true' });
    await fillPlain(cohort.plain, calendar, bulkBytesIn(world));
    await fillVersioned(cohort.#versioned, calendar);
    const sites = [...new Set([home, ...world.deployment.sites])].map(({ name }) => name);
    if (sites.length === 1) return cohort;
    const mode = chance(random, 0.5) ? '--multi-primary' : '';
    await attempt(world, async () => {
      await command(world, node, `bucket replicate ${plain.name} --sites ${sites.join()}`);
      await command(world, node, `bucket replicate ${versioned.name} --sites ${sites.join()} ${mode}`);
    });
    return cohort;
  }

  private constructor(world: World, node: Node, calendar: Calendar, random: Random) {
    this.#world = world;
    this.#calendar = calendar;
    this.home = world.deployment.site(node.site);
    this.plain = new SpecimenBucket(new OwnBucket(world, timestampedName('aging'), node), random);
    this.#versioned = new SpecimenBucket(new OwnBucket(world, timestampedName('aging-versions'), node), random);
    this.#wasRolledBack = watchRollbacks(world, this.home);
  }

  get #buckets(): SpecimenBucket[] {
    return [this.plain, this.#versioned];
  }

  /** False after a documented loss: a start of the home from an old copy, or a forced failover of these buckets. */
  get isIntact(): boolean {
    const names = this.#buckets.map(({ bucket }) => bucket.name);
    return !this.#wasRolledBack() && !this.#world.history.excuses.some(({ bucket }) => names.includes(bucket));
  }

  /** The sites that share both buckets with the first home. It is empty if that site has been left behind. */
  async holders(): Promise<Site[]> {
    const { replication = [], dropped = [] } = await statusOf(this.home);
    const names = this.#buckets.map(({ bucket }) => bucket.name);
    if (dropped.some(({ bucket }) => names.includes(bucket))) return [];
    const lists = names.map((name) => replication.find(({ bucket }) => bucket === name)?.sites ?? [this.home.name]);
    return this.#world.deployment.sites.filter(({ name }) => lists.every((list) => list.includes(name)));
  }

  async intervene(): Promise<void> {
    const node = await readyNode(this.home);
    for (const each of this.#buckets) each.bucket = each.bucket.at(node);
    await intervene(this.plain, this.#versioned, this.#calendar);
  }

  /** Tries to delete the locked versions, and reports what the home has removed before its day. */
  async checkNothingIsEarly(day = this.#calendar.today): Promise<void> {
    const node = await readyNode(this.home);
    await this.#tryToDeleteLocked(node);
    for (const text of (await this.#findMismatches(node, day)).early) this.#world.timeline.report('retention', text);
    this.#world.timeline.count('check: nothing expires early');
  }

  /** Waits until the site has exactly the specimens that it should have today. */
  async untilUpToDate(site: Site): Promise<void> {
    await eventually(this.#world, 'expiry by rules and the end of retention', async () => {
      const node = await readyNode(site);
      const { early, late } = await this.#findMismatches(node, this.#calendar.today);
      if (late.length > 0) await this.#tryToDeleteLocked(node);
      return [...early, ...late][0];
    });
  }

  /** This needs three passes of the rules, with days between them. */
  async untilMarkersAreGone(): Promise<void> {
    await eventually(this.#world, 'removal of expired versions and their markers', async () => {
      const versions = await this.#versioned.bucket.at(await readyNode(this.home)).versions();
      const left = versions.find(({ key }) => key.startsWith(vanishingPrefix));
      return left && `${JSON.stringify(left)} is left.`;
    });
  }

  /** Reads all that is left. The home completes its uploads, whose parts are weeks old. */
  async checkContents(site: Site): Promise<void> {
    const node = await readyNode(site);
    for (const each of this.#buckets) {
      const bucket = each.bucket.at(node);
      for (const { kind, key, id, content, safeDay } of each.specimens) {
        if (content === undefined || safeDay <= this.#calendar.today) continue;
        if (kind === 'upload') {
          if (site !== this.home) continue;
          const parts = await bucket.must('GET', `${key}?uploadId=${id}`);
          await bucket.completeUpload(key, id, findText(parts.body.toString(), 'ETag') ?? '');
        }
        if ((await bucket.read(kind === 'upload' ? key : `${key}?versionId=${id}`))?.equals(content)) continue;
        this.#world.timeline.report('data', `${node.name} lacks the content of the ${kind} ${bucket.name}/${key}.`);
      }
    }
  }

  async #tryToDeleteLocked(node: Node): Promise<void> {
    const bucket = this.#versioned.bucket.at(node);
    const attacked = this.#versioned.specimens.filter(({ key }) => key.startsWith(attackedPrefix));
    await Promise.all(attacked.map(({ key, id }) => bucket.ask('DELETE', `${key}?versionId=${id}`)));
  }

  async #findMismatches(node: Node, day: number): Promise<Mismatches> {
    const mismatches: Mismatches = { early: [], late: [] };
    const isHome = node.site === this.home.name;
    for (const { bucket, specimens } of this.#buckets) {
      const versions = await bucket.at(node).versions();
      // Uploads are not replicated.
      const uploads = isHome && bucket === this.plain.bucket ? await bucket.at(node).uploads() : [];
      for (const specimen of specimens.filter(({ kind }) => isHome || kind !== 'upload')) {
        // The id of an upload gets the name of its site when the bucket is replicated.
        const isSame = ({ key, id }: Pick<Specimen, 'key' | 'id'>) =>
          key === specimen.key && id.startsWith(specimen.id);
        const version = versions.find(isSame);
        const exists = version !== undefined || uploads.some(isSame);
        const { kind, key, id, safeDay, dueDay, hiddenDay = Number.NaN } = specimen;
        const subject = `On day ${day.toFixed(2)} at ${node.name}, the ${kind} ${id} of ${bucket.name}/${key}`;
        if (!exists && day < safeDay) mismatches.early.push(`${subject} is gone before day ${safeDay}.`);
        if (exists && day >= dueDay) mismatches.late.push(`${subject} has outlived day ${dueDay}.`);
        if (version?.isLatest === false && day < hiddenDay) mismatches.early.push(`${subject} is hidden too early.`);
        if (version?.isLatest === true && day >= hiddenDay) mismatches.late.push(`${subject} is still current.`);
      }
    }
    return mismatches;
  }
}
