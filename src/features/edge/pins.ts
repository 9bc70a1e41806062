/**
 * A pin keeps the current objects below a prefix in the cache. It follows the prefix: when objects change there, a job
 * works out the blocks again and loads the new ones. Pins can take nine tenths of the budget, because other reads need
 * space, too. If their objects grow beyond that, the older pins go first, and `status` reports the rest.
 *
 * A pin is either this machine's own, or comes from the site (site/warm-up.ts). Of the site's pins, a member of
 * a fleet keeps its share, which changes with the list of members.
 */

import { type CallOptions, LinkedAbort } from '../../base/async/abort.ts';
import { eachBounded } from '../../base/async/promises.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { eachInSteps } from '../../base/async/steps.ts';
import { compareBytes, fromUtf8, utf8 } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import type { JobControl } from '../../base/jobs/jobs.ts';
import type { BackgroundJob, JobRunner, RoundControl } from '../../base/jobs/runner.ts';
import { cmd, sh } from '../../base/shell.ts';
import { hourMs, MiB } from '../../base/units.ts';
import type { EdgePin } from '../../contracts/admin/edge-service.ts';
import { type Issue, issue } from '../../contracts/admin/issues.ts';
import { noSitePins, type SitePins, sitePinsCodec } from '../../store/catalog/records/attachment.ts';
import type { KeyRange } from '../../store/catalog/stored.ts';
import type { Disk } from '../../store/disk/disk.ts';
import { readWholeFile, replaceFile } from '../../store/disk/disk.ts';
import type { Kv } from '../../store/kv/kv.ts';
import type { Fetcher, Wanted } from './fetcher.ts';
import { maxPinnedBlocks, noPlans, type Plan, type PlanOptions, type Plans, planPins } from './plan-pins.ts';
import { asDirectory, isBelow, isNamedBy, isSame, type PinPath, printPath, resolvePath } from './site/pin-path.ts';
import type { PinsReport } from './site/reports.ts';
import type { View } from './view.ts';

export type PinsOptions = {
  readonly kv: Kv;
  readonly clock: Clock;
  readonly home: Disk;
  readonly fetcher: Fetcher;
  readonly view: Pick<View, 'catchUp'>;
  readonly edgeName: string;
  readonly runner: JobRunner;
};

/** The plans, with the revision of the site's pins and the list of members from which they were made. */
type Planned = Plans & Pick<PinsReport, 'revision' | 'listDigest'>;

const pinsPath = 'pins.json';
const sitePinsPath = 'site-pins';
const maxFailedRounds = 5;
const pinnableShare = 0.9;
const maxPins = 1_000;
const pauseMs = 2_000;
/** Any change of a pinned object makes the job read all of them again, so large pins follow more slowly. */
const pausePerPlanningTime = 4;
const tooManyBlocks = `One machine can pin at most ${maxPinnedBlocks.toLocaleString('en-US')} blocks`;
/** A reader's block waits behind at most this much of a warmup. */
const loadBounds = { atOnce: 256, maxBytes: 56 * MiB, bytesOf: ({ bytes = 0 }: Wanted) => bytes };

export class Pins {
  readonly #options: PinsOptions;
  readonly #lock = new Semaphore('changes of pins', 1, 64);
  #planned: Planned = { ...noPlans(), revision: noSitePins.revision };
  /** The site's pins as they were last delivered, as plans use them, and as they are on the disk. */
  #delivered: SitePins;
  #fromSite: SitePins;
  #stored: SitePins;
  /** The rounds that have failed since a block was loaded. */
  #failedRounds = 0;
  #running: LinkedAbort | undefined;
  /** The job must plan again, and load what is missing. */
  #isOutdated = true;
  /** Pinned objects have changed since the last call of `planLocally`. */
  #hasChanges = false;
  #isPlanning = false;
  #planningMs = 0;
  /** The plans that are about to replace the current ones. */
  #upcoming: readonly Plan[] = [];
  #job: BackgroundJob | undefined;

  private constructor(options: PinsOptions, fromSite: SitePins) {
    this.#delivered = fromSite;
    this.#fromSite = fromSite;
    this.#stored = fromSite;
    this.#options = options;
  }

  /** Resolves when the cache knows what is pinned, and is within its budget. It needs no upstream. */
  static async open(options: PinsOptions): Promise<Pins> {
    const fromSite = await readWholeFile(options.home, sitePinsPath);
    const pins = new Pins(options, fromSite === undefined ? noSitePins : sitePinsCodec.decode(fromSite));
    const stored = await readWholeFile(options.home, pinsPath);
    const list = stored === undefined ? [] : (JSON.parse(fromUtf8(stored) ?? '') as PinPath[]);
    options.fetcher.cache.onChange = (name) => {
      for (const { missing } of [...pins.#planned.plans, ...pins.#upcoming]) missing.update(name);
    };
    await pins.#adopt(await pins.#plan(list, { isLocal: true }));
    await options.fetcher.cache.evictToBudget();
    options.fetcher.cache.onLoss = () => pins.noteChanges();
    if (options.fetcher.fleet !== undefined) options.fetcher.fleet.onChange = () => pins.#planAgain();
    pins.#job = options.runner.every(
      'pins',
      { on: 'every-node', withOldCatalog: 'run', pauseMs: () => pins.#pauseMs, stalledAfterMs: hourMs },
      (call, control) => pins.#round(call, control),
    );
    return pins;
  }

  async stop(): Promise<void> {
    await this.#job?.stop();
  }

  get maxBytes(): number {
    return Math.floor(pinnableShare * this.#options.fetcher.cache.budgetBytes);
  }

  /** The disk space that is reserved for pinned blocks, and the space that they would need. */
  get space(): Pick<Plans, 'takenBytes' | 'neededBytes'> {
    return this.#planned;
  }

  list(): EdgePin[] {
    return this.#planned.plans.map((plan) => this.#describe(plan));
  }

  report(): PinsReport {
    const { plans, revision, listDigest } = this.#planned;
    const isFailing = this.#failedRounds >= maxFailedRounds;
    // A machine that cannot store its view has no plans for new pins, but the site must learn that it fails.
    if (isFailing && revision !== this.#delivered.revision)
      return { revision: this.#delivered.revision, listDigest, list: [], isFailing };
    const list = plans.filter(({ isFromSite }) => isFromSite).map((plan) => this.#progressOf(plan));
    return { revision, listDigest, list, isFailing };
  }

  /** The site sends its pins until `report` names their revision. */
  noteSitePins(pins: SitePins): void {
    if (pins.revision === this.#delivered.revision) return;
    this.#delivered = pins;
    this.#planAgain();
  }

  /** Interrupts the job's loading, which can take hours, because this machine now has to keep other blocks. */
  #planAgain(): void {
    this.#isOutdated = true;
    this.#failedRounds = 0;
    this.#running?.abort(new CopysetError('closed', 'The pins have changed'));
    this.#job?.wake();
  }

  /** Returns an issue for each pin that has objects which cannot be cached, and one if the pins do not fit. */
  problems(): Issue[] {
    const { plans, neededBytes, hasTooManyBlocks } = this.#planned;
    const unmet = (plan: Plan, cause: string) =>
      issue('edge.pin_unmet', { buckets: [plan.bucket] }, (offer) =>
        plan.isFromSite
          ? `${cause} ${this.#evictAtSite(plan)}.`
          : `${cause} ${offer(sh`copyset warmup ${printPath(plan)} --evict`)}.`,
      );
    const advice = hasTooManyBlocks ? `${tooManyBlocks}. Unpin` : 'Raise --budget, or unpin';
    const tooLarge = hasTooManyBlocks || neededBytes > this.maxBytes ? plans.slice(-1) : [];
    return [
      ...tooLarge.map((plan) => unmet(plan, `The pinned objects no longer fit. ${advice} some, such as with`)),
      ...plans
        .filter(({ uncacheableBytes }) => uncacheableBytes > 0)
        .map((plan) => unmet(plan, `${describeEncrypted(plan)}. Unpin it with`)),
    ];
  }

  /** Says that the versions with these catalog keys have changed. Without keys, any may have. */
  noteChanges(keys?: readonly Uint8Array[]): void {
    const isIn = ({ from, to }: KeyRange) =>
      keys?.some((key) => compareBytes(from, key) <= 0 && compareBytes(key, to) < 0);
    const isAffected = ({ range }: Plan) => range === undefined || isIn(range) !== false;
    if (this.#isPlanning || this.#planned.plans.some(isAffected)) {
      this.#isOutdated = true;
      this.#hasChanges = true;
    }
  }

  /** Pins the prefix, and returns the work that loads it. Rejects with `request.too_large` if it does not fit. */
  async add(given: PinPath, options: CallOptions): Promise<(job: JobControl) => Promise<void>> {
    const pin = await resolvePath(this.#options.kv, given, options);
    await this.#options.fetcher.cache.forgetDeleted();
    const planned = await this.#change(options, async (pins) => {
      if (pins.length >= maxPins) throw new CopysetError('request.too_large', `An edge has at most ${maxPins} pins`);
      const isKnown = pins.some((each) => isSame(each, pin));
      const next = await this.#plan(isKnown ? pins : [...pins, pin], { ...options, isLocal: false });
      if (next.hasTooManyBlocks) throw new CopysetError('request.too_large', `${tooManyBlocks}. Pin fewer objects`);
      if (next.neededBytes <= this.maxBytes) return next;
      const amounts = `Pins would take ${inMiB(next.neededBytes)}, and may take ${inMiB(this.maxBytes)}`;
      const hint = 'unpin something with `copyset warmup --evict`, or raise --budget';
      const message = `${printPath(pin)} does not fit. ${amounts}, which is 90 % of the budget`;
      throw new CopysetError('request.too_large', message, { details: { hint } });
    });
    const plan = planned.plans.find((each) => isSame(each, pin)) as Plan;
    return async (job) => {
      job.expect(plan.bytes);
      await this.#load([...plan.blocks.values()], job, (bytes) => job.advance(bytes));
      if (plan.uncacheableBytes > 0)
        throw new CopysetError('precondition_failed', `${describeEncrypted(plan)}. Its other objects are pinned`);
    };
  }

  /**
   * Removes the pins at and below the path, and deletes the blocks of its objects unless other pins need them. Rejects
   * with `precondition_failed` if the path has no pins of its own, but its objects belong to another pin.
   */
  async evict(given: PinPath, options: CallOptions): Promise<EdgePin> {
    const directory = asDirectory(given);
    const isNamed = (each: PinPath) => isNamedBy(each, given);
    const named = ownPins(this.#planned).filter(isNamed);
    const pin =
      named.length === 0
        ? await resolvePath(this.#options.kv, given, options)
        : (named.find((each) => isSame(each, given)) ?? directory);
    const other = this.#planned.plans.find((each) => isBelow(each, pin) || isBelow(pin, each));
    if (named.length === 0 && other !== undefined) {
      const hint = other.isFromSite ? `run ${this.#evictAtSite(other)}` : 'name that pin to remove it';
      const message = `${printPath(given)} is not a pin of this machine, and overlaps the pin ${printPath(other)}`;
      throw new CopysetError('precondition_failed', message, { details: { hint } });
    }
    const plan = await this.#planAlone(pin, options);
    const state = this.#describe(plan);
    const rest = (pins: readonly PinPath[]) => pins.filter((each) => !isNamed(each));
    await this.#change(options, (pins) => this.#plan(rest(pins), { ...options, isLocal: true }));
    await this.#options.fetcher.cache.evict(plan.blocks.keys());
    return state;
  }

  async check(given: PinPath, options: CallOptions): Promise<EdgePin> {
    return this.#describe(await this.#planAlone(await resolvePath(this.#options.kv, given, options), options));
  }

  /** Adjusts the pinned blocks to the view, and loads nothing. */
  async planLocally(options: CallOptions = {}): Promise<void> {
    this.#hasChanges = false;
    await this.#change(options, (pins) => this.#plan(pins, { ...options, isLocal: true }));
  }

  #evictAtSite(pin: PinPath): string {
    return `${cmd`copyset warmup ${printPath(pin)} --edge ${this.#options.edgeName} --evict`} at the upstream`;
  }

  get #pauseMs(): number {
    return Math.max(pauseMs, Math.min(60_000, pausePerPlanningTime * this.#planningMs));
  }

  async #round(options: CallOptions, { noteProgress }: RoundControl): Promise<void> {
    const { clock } = this.#options;
    this.#planningMs = 0;
    const { upstream } = this.#options.fetcher;
    // Without the upstream nothing can be loaded, but `status` must show what is missing.
    if (upstream.failure !== undefined && this.#hasChanges) await this.planLocally(options);
    if (!this.#isOutdated || upstream.failure !== undefined) return;
    this.#isOutdated = false;
    using round = new LinkedAbort(options.signal);
    this.#running = round;
    try {
      await this.#takeFromSite(options);
      const beganMs = clock.monotonicMs();
      const { blocks } = await this.#change(options, (pins) => this.#plan(pins, { ...options, isLocal: false }));
      this.#planningMs = clock.monotonicMs() - beganMs;
      await this.#load(await this.#inLoadOrder(blocks), { signal: round.signal }, noteProgress);
      this.#failedRounds = 0;
    } catch (error) {
      this.#isOutdated = true;
      if (round.signal.aborted) return;
      this.#failedRounds += 1;
      // The site ignores a report about other pins, so it would not learn of the failure.
      if (this.#failedRounds === maxFailedRounds) await this.planLocally(options);
      throw error;
    }
  }

  async #takeFromSite(options: CallOptions): Promise<void> {
    const delivered = this.#delivered;
    if (delivered === this.#stored) return;
    // A view from before the pins may lack their objects, and nothing would seem to be missing.
    await this.#options.view.catchUp(options);
    // The first report about these pins may end a warmup, so it must already name the members that do not answer.
    if (delivered.list.some(({ isOnAll }) => !isOnAll)) await this.#options.fetcher.fleet?.probe(options);
    this.#fromSite = delivered;
    await this.#options.fetcher.cache.forgetDeleted();
    await replaceFile(this.#options.home, sitePinsPath, sitePinsCodec.encode(delivered));
    this.#stored = delivered;
  }

  /** A member begins with its own share, so that all members fetch from the site at once. */
  async #inLoadOrder(blocks: Plans['blocks']): Promise<Wanted[]> {
    const { cache, fleet } = this.#options.fetcher;
    const own: Wanted[] = [];
    const others: Wanted[] = [];
    await eachInSteps(this.#options.clock, blocks.values(), (block) => {
      if (!cache.has(block.name)) (fleet?.ranksFirst(block.name) ? own : others).push(block);
    });
    return own.concat(others);
  }

  /** Replaces the plans, and stores the list of pins if it has changed. */
  async #change(options: CallOptions, plan: (pins: readonly PinPath[]) => Promise<Planned>): Promise<Plans> {
    using _ = await this.#lock.acquire(1, options);
    this.#isPlanning = true;
    try {
      const next = await plan(ownPins(this.#planned));
      const text = JSON.stringify(ownPins(next));
      if (text !== JSON.stringify(ownPins(this.#planned))) await replaceFile(this.#options.home, pinsPath, utf8(text));
      await this.#adopt(next);
      return next;
    } finally {
      this.#isPlanning = false;
    }
  }

  async #adopt(planned: Planned): Promise<void> {
    this.#upcoming = planned.plans;
    await this.#options.fetcher.cache.pin(planned.blocks);
    for (const plan of planned.plans) await this.#countMissing(plan);
    this.#planned = planned;
    this.#upcoming = [];
  }

  #countMissing({ blocks, missing }: Plan): Promise<void> {
    return eachInSteps(this.#options.clock, blocks.keys(), (name) => missing.update(name));
  }

  /** A load that fails is continued by the job. */
  async #load(blocks: readonly Wanted[], { signal }: CallOptions, advance?: (bytes: number) => void): Promise<void> {
    const { fetcher } = this.#options;
    const load = async (block: Wanted) => {
      if ((await fetcher.loadNow(block, { signal })) !== undefined)
        throw fetcher.cache.failure ?? new CopysetError('disk.full', 'the edge has no space for a pinned block');
      this.#failedRounds = 0;
      advance?.(block.bytes ?? 0);
    };
    await eachBounded(blocks, loadBounds, load, { signal }).catch((error: unknown) => {
      this.#isOutdated = true;
      throw error;
    });
  }

  async #planAlone({ bucket, prefix }: PinPath, options: CallOptions): Promise<Plan> {
    const unlimited = { ...options, isLocal: true, maxBytes: Number.POSITIVE_INFINITY };
    const plan = (await planPins(this.#options, [{ bucket, prefix }], unlimited)).plans[0] as Plan;
    await this.#countMissing(plan);
    return plan;
  }

  /** Plans this machine's own pins, and then those of the site. */
  async #plan(own: readonly PinPath[], options: Omit<PlanOptions, 'maxBytes'>): Promise<Planned> {
    const { fleet } = this.#options.fetcher;
    const { revision, list } = this.#fromSite;
    const listDigest = fleet?.list?.digest;
    const fromSite = list.map(({ bucket, prefix, machines, isOnAll }) => {
      const isShared = fleet !== undefined && !isOnAll && !machines.includes(fleet.name);
      return { bucket, prefix, isShared, isFromSite: true };
    });
    const plans = await planPins(this.#options, [...own, ...fromSite], { ...options, maxBytes: this.maxBytes });
    return { ...plans, revision, listDigest };
  }

  #describe(plan: Plan): EdgePin {
    const { bucket, prefix, isFromSite } = plan;
    const { bytes, missingBytes } = this.#progressOf(plan);
    return { bucket, prefix, bytes, missingBytes, ...(isFromSite && { isFromSite }) };
  }

  #progressOf({ bytes, missing, unknownBytes, excessBytes, uncacheableBytes }: Plan): PinsReport['list'][number] {
    const lacking = unknownBytes + excessBytes + uncacheableBytes;
    return {
      bytes: bytes + lacking,
      missingBytes: missing.bytes + lacking,
      excessBytes,
      uncacheableBytes,
    };
  }
}

function ownPins({ plans }: Plans): PinPath[] {
  return plans.filter(({ isFromSite }) => !isFromSite).map(({ bucket, prefix }) => ({ bucket, prefix }));
}

function describeEncrypted(plan: Plan): string {
  return `${printPath(plan)} has encrypted objects that only the upstream can serve`;
}

function inMiB(bytes: number): string {
  return `${Math.ceil(bytes / MiB).toLocaleString('en-US')} MiB`;
}
