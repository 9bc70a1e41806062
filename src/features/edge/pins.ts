/**
 * A pin keeps the current objects below a prefix in the cache. It follows the prefix: when objects change there, a job
 * works out the blocks again and loads the new ones. Pins can take nine tenths of the budget, because other reads need
 * room, too. If their objects grow beyond that, the older pins go first, and `status` reports the rest.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { eachBounded } from '../../base/async/promises.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import type { BlockName } from '../../base/block-name.ts';
import { compareBytes, fromUtf8, utf8 } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { counted } from '../../base/counted.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { BackgroundJob } from '../../base/jobs/background-job.ts';
import type { JobControl } from '../../base/jobs/jobs.ts';
import type { Log } from '../../base/observe/log.ts';
import { shellWord } from '../../base/shell-word.ts';
import { MiB } from '../../base/units.ts';
import type { EdgePin, Warmup } from '../../clients/admin/edge-service.ts';
import { type Issue, issue } from '../../clients/admin/issues.ts';
import { findBucket } from '../../store/catalog/buckets.ts';
import { bucketCodec, bucketKey } from '../../store/catalog/records/bucket.ts';
import { versionCodec, versionsIn } from '../../store/catalog/records/version.ts';
import { type KeyRange, readRecord, scanRecords } from '../../store/catalog/stored.ts';
import type { Disk } from '../../store/disk/disk.ts';
import { readWholeFile, replaceFile } from '../../store/disk/whole-file.ts';
import type { Kv } from '../../store/kv/kv.ts';
import { spaceFor } from './block-cache.ts';
import type { Fetcher, Located, Wanted } from './fetcher.ts';

export type PinsOptions = {
  readonly kv: Kv;
  readonly home: Disk;
  readonly fetcher: Fetcher;
  readonly clock: Clock;
  readonly log: Log;
};

type Pin = Pick<Warmup, 'bucket' | 'prefix'>;

type Plan = Pin & {
  readonly range?: KeyRange;
  readonly blocks: readonly Wanted[];
  /** The size of the objects that are encrypted, whose manifests the edge lacks, or for which there is no room. */
  readonly unknownBytes: number;
  /** The number of encrypted objects. */
  readonly encrypted: number;
};

/** `neededBytes` is the space that all pins would take, and `blocks` has those that fit. */
type Plans = { plans: Plan[]; blocks: Map<BlockName, Wanted>; takenBytes: number; neededBytes: number };

type PlanOptions = CallOptions & { readonly isLocal: boolean };

const pinsPath = 'pins.json';
const pinnableShare = 0.9;
const maxPins = 1_000;
const pauseMs = 2_000;
/** A reader's block waits behind at most this much of a warmup. */
const loadBounds = { atOnce: 256, maxBytes: 56 * MiB, bytesOf: ({ bytes = 0 }: Wanted) => bytes };

export class Pins {
  readonly #options: PinsOptions;
  readonly #lock = new Semaphore('changes of pins', 1, 64);
  #planned: Plans = { plans: [], blocks: new Map(), takenBytes: 0, neededBytes: 0 };
  /** The job must plan again, and load what is missing. */
  #isOutdated = true;
  /** Pinned objects have changed since the last call of `planLocally`. */
  #hasChanges = false;
  #isPlanning = false;
  #job: BackgroundJob | undefined;

  private constructor(options: PinsOptions) {
    this.#options = options;
  }

  /** Resolves when the cache knows what is pinned, and is within its budget. It needs no upstream. */
  static async open(options: PinsOptions): Promise<Pins> {
    const pins = new Pins(options);
    const stored = await readWholeFile(options.home, pinsPath);
    const list = stored === undefined ? [] : (JSON.parse(fromUtf8(stored) ?? '') as Pin[]);
    pins.#adopt(await pins.#plan(list, { isLocal: true }));
    await options.fetcher.cache.makeRoom();
    options.fetcher.cache.onLoss = () => pins.noteChanges();
    pins.#job = new BackgroundJob({ ...options, name: 'pins', pauseMs, round: (signal) => pins.#round({ signal }) });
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

  /** Returns an issue for each pin that has encrypted objects, and one if the pins do not fit. */
  problems(): Issue[] {
    const { plans, neededBytes } = this.#planned;
    const unmet = (plan: Plan, cause: string) =>
      issue(
        'edge.pin_unmet',
        { buckets: [plan.bucket] },
        (offer) => `${cause} ${offer(`copyset warmup ${shellWord(describe(plan))} --evict`)}.`,
      );
    const tooLarge = neededBytes > this.maxBytes ? plans.slice(-1) : [];
    return [
      ...tooLarge.map((plan) =>
        unmet(plan, 'The pinned objects no longer fit. Raise --budget, or unpin some, such as with'),
      ),
      ...plans
        .filter(({ encrypted }) => encrypted > 0)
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
  async add(given: Pin, options: CallOptions): Promise<(job: JobControl) => Promise<void>> {
    const pin = await this.#resolve(given, options);
    const planned = await this.#change(options, async (pins) => {
      if (pins.length >= maxPins) throw new CopysetError('request.too_large', `An edge has at most ${maxPins} pins`);
      const isKnown = pins.some((each) => isSame(each, pin));
      const next = await this.#plan(isKnown ? pins : [...pins, pin], { ...options, isLocal: false });
      if (next.neededBytes <= this.maxBytes) return next;
      const amounts = `Pins would take ${inMiB(next.neededBytes)}, and may take ${inMiB(this.maxBytes)}`;
      const hint = 'unpin something with `copyset warmup --evict`, or raise --budget';
      const message = `${describe(pin)} does not fit. ${amounts}, which is 90 % of the budget`;
      throw new CopysetError('request.too_large', message, { details: { hint } });
    });
    const plan = planned.plans.find((each) => isSame(each, pin)) as Plan;
    return async (job) => {
      job.expect(totalOf(plan.blocks));
      await this.#load(plan.blocks, job, (bytes) => job.advance(bytes));
      if (plan.encrypted > 0)
        throw new CopysetError('precondition_failed', `${describeEncrypted(plan)}. Its other objects are pinned`);
    };
  }

  /**
   * Removes the pins at and below the path, and deletes the blocks of its objects unless other pins need them. Rejects
   * with `precondition_failed` if the path has no pins of its own, but its objects belong to another pin.
   */
  async evict(given: Pin, options: CallOptions): Promise<EdgePin> {
    const directory = { ...given, prefix: asDirectory(given.prefix) };
    // A pin outlives its objects and its bucket, so its name must not be looked up among the objects.
    const isNamed = (each: Pin) => isSame(each, given) || isBelow(each, directory);
    const named = this.#planned.plans.filter(isNamed);
    const pin =
      named.length === 0
        ? await this.#resolve(given, options)
        : (named.find((each) => isSame(each, given)) ?? directory);
    const other = this.#planned.plans.find((each) => isBelow(each, pin) || isBelow(pin, each));
    if (named.length === 0 && other !== undefined) {
      const message = `${describe(given)} is not a pin, and overlaps the pin ${describe(other)}`;
      throw new CopysetError('precondition_failed', message, { details: { hint: 'name that pin to remove it' } });
    }
    const plan = await this.#planAlone(pin, options);
    const state = this.#describe(plan);
    const rest = (pins: readonly Pin[]) => pins.filter((each) => !isNamed(each));
    await this.#change(options, (pins) => this.#plan(rest(pins), { ...options, isLocal: true }));
    await this.#options.fetcher.cache.evict(plan.blocks.map(({ name }) => name));
    return state;
  }

  async check(given: Pin, options: CallOptions): Promise<EdgePin> {
    return this.#describe(await this.#planAlone(await this.#resolve(given, options), options));
  }

  /** Adjusts the pinned blocks to the view, and loads nothing. */
  async planLocally(options: CallOptions = {}): Promise<void> {
    this.#hasChanges = false;
    await this.#change(options, (pins) => this.#plan(pins, { ...options, isLocal: true }));
  }

  async #round(options: CallOptions): Promise<void> {
    const { upstream, cache } = this.#options.fetcher;
    // Without the upstream nothing can be loaded, but `status` must show what is missing.
    if (upstream.failure !== undefined && this.#hasChanges) await this.planLocally(options);
    if (!this.#isOutdated || upstream.failure !== undefined) return;
    this.#isOutdated = false;
    try {
      if (this.#planned.plans.length === 0) return;
      const { blocks } = await this.#change(options, (pins) => this.#plan(pins, { ...options, isLocal: false }));
      await this.#load([...blocks.values().filter(({ name }) => !cache.has(name))], options);
    } catch (error) {
      this.#isOutdated = true;
      throw error;
    }
  }

  /** Replaces the plans, and stores the list of pins if it has changed. */
  async #change(options: CallOptions, plan: (pins: readonly Pin[]) => Promise<Plans>): Promise<Plans> {
    using _ = await this.#lock.acquire(1, options);
    const listOf = ({ plans }: Plans) => plans.map(({ bucket, prefix }) => ({ bucket, prefix }));
    this.#isPlanning = true;
    try {
      const next = await plan(listOf(this.#planned));
      const text = JSON.stringify(listOf(next));
      if (text !== JSON.stringify(listOf(this.#planned))) await replaceFile(this.#options.home, pinsPath, utf8(text));
      this.#adopt(next);
      return next;
    } finally {
      this.#isPlanning = false;
    }
  }

  #adopt(planned: Plans): void {
    this.#planned = planned;
    this.#options.fetcher.cache.pin(new Set(planned.blocks.keys()));
  }

  /** A load that fails is continued by the job. */
  async #load(blocks: readonly Wanted[], { signal }: CallOptions, advance?: (bytes: number) => void): Promise<void> {
    const { fetcher } = this.#options;
    const load = async (block: Wanted) => {
      if ((await fetcher.loadNow(block, { signal })) !== undefined)
        throw fetcher.cache.failure ?? new CopysetError('disk.full', 'the edge has no room for a pinned block');
      advance?.(block.bytes ?? 0);
    };
    await eachBounded(blocks, loadBounds, load, { signal }).catch((error: unknown) => {
      this.#isOutdated = true;
      throw error;
    });
  }

  async #planAlone(pin: Pin, options: CallOptions): Promise<Plan> {
    const { plans } = await this.#plan([pin], { ...options, isLocal: true }, Number.POSITIVE_INFINITY);
    return plans[0] as Plan;
  }

  async #plan(pins: readonly Pin[], options: PlanOptions, maxBytes = this.maxBytes): Promise<Plans> {
    const { kv, fetcher } = this.#options;
    const all: Plans = { plans: [], blocks: new Map(), takenBytes: 0, neededBytes: 0 };
    const spaceOf = ({ name, bytes }: Wanted) => spaceFor(bytes ?? fetcher.cache.sizeOf(name) ?? 0);
    for (const pin of pins) {
      const bucket = (await readRecord(kv, bucketCodec, bucketKey(pin.bucket), options))?.record;
      const range = bucket && versionsIn(bucket.id, pin.prefix);
      const own = new Map<BlockName, Wanted>();
      let [unknownBytes, encrypted] = [0, 0];
      for await (const version of range === undefined ? [] : currentVersions(kv, range, options)) {
        if (version.encryption !== undefined) {
          unknownBytes = unknownBytes + version.bytes;
          encrypted = encrypted + 1;
          continue;
        }
        const blocks = await this.#blocksOf({ bucket: bucket?.id, version } as Located, options);
        const added = new Map(blocks?.filter(({ name }) => !all.blocks.has(name)).map((each) => [each.name, each]));
        const space =
          blocks === undefined ? version.bytes : added.values().reduce((sum, each) => sum + spaceOf(each), 0);
        all.neededBytes += space;
        if (blocks === undefined || all.takenBytes + space > maxBytes) {
          unknownBytes += version.bytes;
          continue;
        }
        all.takenBytes += space;
        for (const block of added.values()) all.blocks.set(block.name, block);
        for (const block of blocks) own.set(block.name, block);
      }
      all.plans.push({ ...pin, ...(range && { range }), blocks: [...own.values()], unknownBytes, encrypted });
    }
    return all;
  }

  #blocksOf(located: Located, options: PlanOptions): Promise<Wanted[] | undefined> {
    const { fetcher } = this.#options;
    return fetcher.blocksOf(located, { from: 0, to: located.version.bytes }, options).catch((error: unknown) => {
      if (options.isLocal && isCopysetError(error, 'block.missing', 'site.unreachable')) return undefined;
      throw error;
    });
  }

  #describe({ bucket, prefix, blocks, unknownBytes }: Plan): EdgePin {
    const missing = blocks.filter(({ name }) => !this.#options.fetcher.cache.has(name));
    return { bucket, prefix, bytes: totalOf(blocks) + unknownBytes, missingBytes: totalOf(missing) + unknownBytes };
  }

  /** As in `copyset ls`, the path is first treated as a directory. */
  async #resolve({ bucket, prefix: path }: Pin, options: CallOptions): Promise<Pin> {
    const { kv } = this.#options;
    const { id } = (await findBucket(kv, bucket, options)).record;
    for (const prefix of [asDirectory(path), path]) {
      for await (const _ of currentVersions(kv, versionsIn(id, prefix), options)) return { bucket, prefix };
    }
    throw new CopysetError('not_found', `the edge knows no object below ${describe({ bucket, prefix: path })}`);
  }
}

/** Yields the current objects of a range. The versions of a key are sorted newest first. */
async function* currentVersions(kv: Kv, range: KeyRange, options: CallOptions) {
  let lastKey: string | undefined;
  for await (const { record } of scanRecords(kv, versionCodec, range, options)) {
    if (record.key !== lastKey && !record.isDeleteMarker) yield record;
    lastKey = record.key;
  }
}

function totalOf(blocks: readonly Wanted[]): number {
  return blocks.reduce((sum, { bytes = 0 }) => sum + bytes, 0);
}

function isSame(left: Pin, right: Pin): boolean {
  return left.bucket === right.bucket && left.prefix === right.prefix;
}

function isBelow(inner: Pin, outer: Pin): boolean {
  return inner.bucket === outer.bucket && inner.prefix.startsWith(outer.prefix);
}

function asDirectory(path: string): string {
  return path === '' || path.endsWith('/') ? path : `${path}/`;
}

function describeEncrypted(plan: Plan): string {
  return `${describe(plan)} has ${counted(plan.encrypted, 'encrypted object')}, which only the upstream can serve`;
}

function describe({ bucket, prefix }: Pin): string {
  return `s3://${bucket}/${prefix}`;
}

function inMiB(bytes: number): string {
  return `${Math.ceil(bytes / MiB).toLocaleString('en-US')} MiB`;
}
