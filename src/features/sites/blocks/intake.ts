/**
 * The *intake* brings the large objects of one source into this site. It runs on the coordinator, and gets contents
 * from links, from the writes of a home whose standby this site is, and from announced parts. It moves no bytes itself:
 *
 * 1. It cuts a content into batches, which wait in a fair queue (fair-queue.ts).
 * 2. It deals each batch to the nodes (carrier-pool.ts). Each of them stores its blocks, and commits an early part.
 * 3. For the whole content of a version, one node then asks the volumes for every block, and commits one early part
 *    with all of them (carrier.ts). The link replaces that part with the version.
 *
 * Only step 3 is needed for safety. The rest saves work, and so does all that the intake remembers.
 */
import { type CallOptions, LinkedAbort, raceAbort } from '../../../base/async/abort.ts';
import { allDone, InFlight } from '../../../base/async/promises.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { CopysetError } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import type { BucketId, UploadId } from '../../../contracts/storage/ids.ts';
import { type BucketRecord, classOf } from '../../../store/catalog/records/bucket.ts';
import { deleteRange, scanRecords } from '../../../store/catalog/stored.ts';
import { type Announced, allParts, earlyPartsMs, partCodec, removeParts } from '../../../store/catalog/uploads.ts';
import { type PlacedRef, walkContent } from '../../../store/object/content/manifest.ts';
import type { ObjectContext } from '../../../store/object/context.ts';
import type { SizedContent } from '../../../store/object/standby-transfer.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import type { Carrier, Delivery, StoredBase, Task, TaskReport, Whole } from './carrier.ts';
import type { CarrierPool } from './carrier-pool.ts';
import { minChargedBytes } from './download.ts';
import { announcedPartsOf, idOfTasks } from './early-parts.ts';
import { FairQueue } from './fair-queue.ts';
import type { Block } from './store-block.ts';

export type Order = Delivery & {
  /** The content names the placement class that it has in the source. */
  readonly content: SizedContent;
  /** If this is the whole content of a version, the number of the early part that will protect it. */
  readonly wholeNumber?: number | undefined;
};

export type AnnouncedOrder = Order & { readonly upload: UploadId };

export type ReceiveOptions = CallOptions & {
  readonly findBase?: ((block: PlacedRef) => Promise<StoredBase | undefined>) | undefined;
  /** Called when the last batch has got its permit, so that the next content can follow without a pause. */
  readonly onDealt?: () => void;
  readonly onTask?: (report: TaskReport) => void;
};

/** Stands for the early parts of the tasks for one key or upload. It is open for as long as they should exist. */
type Arrival = { isOpen: boolean; readonly isAnnounced?: true };

/** An upload whose parts were announced. `orders` has those that wait or run, with what cancels each of them. */
type OpenUpload = { readonly bucketId: BucketId; readonly orders: Map<LinkedAbort, Promise<void>>; arrival: Arrival };

type Job = Order & ReceiveOptions & { readonly announced?: OpenUpload };

export const partNumbers = 2 ** 16;

/** Returns the order for some or all of the content of a key in this site's bucket. */
export function orderFor(bucket: BucketRecord, source: string, data: SizedContent & { readonly key: string }) {
  const { key, bytes, classId, blocks, manifest, manifestDepth } = data;
  const content = { bytes, classId, blocks, manifest, manifestDepth };
  const placing = { bucketId: bucket.id, classId: classOf(bucket), quorum: bucket.writeQuorum };
  return { ...placing, source, classInSource: classId, key, content };
}

const maxBlocksPerBatch = 64;
/** With blocks of 8 MiB, the intake remembers 1 TiB. */
const maxVerifiedBlocks = 131_072;
const maxArrivals = 16_384;
const maxAnnouncements = 16_384;

export class Intake {
  readonly pool: CarrierPool;
  /** The buckets whose next large version will probably have a base, because the last one had. */
  readonly similar = new BoundedMap<BucketId, true>(maxArrivals);
  readonly #context: ObjectContext;
  readonly #isSpaceNeeded: () => boolean;
  readonly #carrier: Carrier;
  /**
   * A batch keeps its permit until its slowest block is done. With twice its window, a carrier does not run dry
   * meanwhile.
   */
  readonly #queue = new FairQueue(() => 2 * this.pool.windowBytes);
  readonly #announcements = new Semaphore('announced parts', 1, maxAnnouncements);
  /** Small contents share their connections with the links, so they must not fill them. */
  readonly #smallBytes = new Semaphore('small objects for a standby', 8 * MiB, Number.POSITIVE_INFINITY);
  /** The blocks that are on their way. A second order for such a block waits for it. */
  readonly #running = new Map<string, Promise<unknown>>();
  /** The blocks that carriers have verified. */
  readonly #verified = new BoundedMap<string, { readonly arrival: Arrival; readonly atMs: number }>(maxVerifiedBlocks);
  readonly #arrivals = new BoundedMap<UploadId, Arrival>(maxArrivals);
  readonly #openUploads = new BoundedMap<UploadId, OpenUpload>(maxAnnouncements);
  /** An announcement takes another way than the log, so it can arrive after the end of its upload. */
  readonly #endedUploads = new BoundedMap<UploadId, true>(maxAnnouncements);

  constructor({ context, isSpaceNeeded }: SiteDependencies, carrier: Carrier, pool: CarrierPool) {
    this.#context = context;
    this.#isSpaceNeeded = isSpaceNeeded;
    this.#carrier = carrier;
    this.pool = pool;
  }

  /**
   * Resolves when carriers have stored and verified all blocks. With `wholeNumber`, an early part then protects the
   * whole content. `isUnavailableInSource` recognizes the error if the source cannot read a block.
   */
  async receive(order: Order, options: ReceiveOptions): Promise<void> {
    await this.#carryAll({ ...order, ...options });
    const { wholeNumber: number } = order;
    if (number !== undefined)
      await this.pool.protect({ ...order, number, isVerified: true }, { signal: options.signal });
  }

  /**
   * Works like `receive` for an announced part, while the link is idle. Rejects with `busy` if too many wait, with
   * `disk.full` if the site has no space to spare, and with `not_found` if the upload ends meanwhile.
   */
  async receiveAnnounced(order: AnnouncedOrder, isWanted: () => boolean, { signal }: CallOptions): Promise<void> {
    const { bucketId, upload } = order;
    if (this.#endedUploads.has(upload)) return;
    const announced = this.#openUploads.getOrInsertComputed(
      upload,
      (): OpenUpload => ({ bucketId, orders: new Map(), arrival: { isOpen: false } }),
    );
    using abort = new LinkedAbort(signal, () => announced.orders.delete(abort));
    const carry = async () => {
      using first = await this.#announcements.acquire(1, abort);
      if (isWanted()) await this.#carryAll({ ...order, signal: abort.signal, announced, onDealt: first.release });
    };
    const carrying = carry();
    announced.orders.set(abort, carrying);
    await carrying;
  }

  /**
   * A scan skips a part of the log, in which any upload may have ended, and any version may have been deleted. What has
   * arrived of a version may have taken days, so it is given up only if the scan would lack space.
   */
  async forgetBeforeScan(link: Omit<Announced, 'upload'>, options: CallOptions): Promise<void> {
    await this.forgetAnnounced(link, options);
    if (!this.#isSpaceNeeded()) return;
    const { kv } = this.#context;
    for await (const { key, record } of scanRecords(kv, partCodec, allParts, options)) {
      if (record.bucketId !== link.bucketId || record.isOfVersion !== true) continue;
      if (record.uploadId === idOfTasks(record)) await this.forget(record, options);
      else await kv.commit({ delete: [key] }, options);
    }
  }

  /** Stops fetching announced parts, and deletes those that have arrived. If an upload is named, it must have ended. */
  async forgetAnnounced(which: Announced, options: CallOptions): Promise<void> {
    if (which.upload !== undefined) this.#endedUploads.set(which.upload, true);
    const orders: Promise<void>[] = [];
    for (const id of which.upload === undefined ? this.#openUploads.keys() : [which.upload]) {
      const announced = this.#openUploads.get(id);
      if (announced?.bucketId !== which.bucketId) continue;
      this.#openUploads.delete(id);
      announced.arrival.isOpen = false;
      const reason = new CopysetError('not_found', `the parts of upload ${id} are no longer wanted`);
      for (const abort of announced.orders.keys()) abort.abort(reason);
      orders.push(...announced.orders.values());
    }
    // A task that is still running could commit its early part after the delete.
    await raceAbort(Promise.allSettled(orders), options.signal);
    await deleteRange(this.#context.kv, announcedPartsOf(which), [], options);
  }

  /** Protects a small content on this node, without a permit. */
  async receiveSmall(whole: Whole, { signal }: CallOptions): Promise<void> {
    // Many clients may write the same file at once, which must not fill the link.
    const id = `small ${whole.content.blocks[0]?.name ?? whole.content.manifest?.name}`;
    const protect = () =>
      this.#smallBytes.use(whole.content.bytes, () => this.#carrier.protect(whole, { signal }), { signal });
    const earlier = this.#running.get(id);
    if (earlier === undefined) return await this.#whileRunning([id], protect());
    await raceAbort(earlier, signal);
    await protect();
  }

  /** Deletes the early parts of the tasks for a key. Call this when a version of that key has been committed. */
  async forget(object: Pick<Delivery, 'bucketId' | 'key'>, options: CallOptions): Promise<void> {
    const id = idOfTasks(object);
    const arrival = this.#arrivals.get(id);
    if (arrival !== undefined) arrival.isOpen = false;
    this.#arrivals.delete(id);
    await removeParts(this.#context.kv, id, options);
  }

  async #carryAll(job: Job): Promise<void> {
    const batches = new InFlight();
    let failure: { readonly error: unknown } | undefined;
    const noteFailure = (error: unknown) => {
      failure ??= { error };
    };
    try {
      for await (const batch of this.#batchesOf(job)) {
        const bytes = batch.reduce((sum, block) => sum + chargeOf(block), 0);
        const release = await this.#queue.take(job.announced === undefined ? job.bucketId : undefined, bytes, job);
        if (failure !== undefined) release();
        if (failure !== undefined) break;
        void batches.track(this.#carryBatch(job, batch).catch(noteFailure).finally(release));
      }
      if (failure === undefined) job.onDealt?.();
    } finally {
      await batches.settled();
    }
    if (failure !== undefined) throw failure.error;
  }

  async *#batchesOf(job: Job): AsyncGenerator<PlacedRef[]> {
    const call = { signal: job.signal };
    const readNode = ({ name }: Block) => this.#carrier.readManifest(job, name, call);
    let [batch, remainingBytes]: [PlacedRef[], number] = [[], 0];
    for await (const block of walkContent(this.#context, job.content, { ...call, readNode, skipsRepeats: true })) {
      if (this.#isHere(job, block)) continue;
      if (batch.length === 0) remainingBytes = this.pool.windowBytes / 2;
      remainingBytes -= chargeOf(block);
      if (batch.push(block) === maxBlocksPerBatch || remainingBytes <= 0) yield batch.splice(0);
    }
    if (batch.length > 0) yield batch;
  }

  /** Blocks that another order is bringing are awaited. If that order fails, they are dealt in the next round. */
  async #carryBatch(job: Job, batch: readonly PlacedRef[]): Promise<void> {
    for (let left = batch; left.length > 0;) {
      const wanted = left.filter((block) => !this.#isHere(job, block));
      const own = wanted.filter((block) => !this.#running.has(idIn(job, block.ref)));
      left = wanted.filter((block) => !own.includes(block));
      const others = Promise.all(left.flatMap((block) => this.#running.get(idIn(job, block.ref)) ?? []));
      await allDone([this.#deal(job, own), raceAbort(others, job.signal)]);
    }
  }

  #deal(job: Job, blocks: readonly PlacedRef[]): Promise<void> {
    const { source, classInSource, bucketId, key, classId, quorum, isBackground, isOfVersion, findBase, signal } = job;
    const delivery = {
      source,
      classInSource,
      bucketId,
      key,
      classId,
      quorum,
      isBackground,
      isOfVersion,
      upload: job.upload,
    };
    const withBase = async (block: PlacedRef) => ({ ...block.ref, base: await findBase?.(block) });
    const onDone = (task: Task, report: TaskReport) => {
      this.#noteVerified(job, task);
      job.onTask?.(report);
    };
    const ids = blocks.map(({ ref }) => idIn(job, ref));
    const deal = (all: Task['blocks']) => this.pool.deal({ ...delivery, blocks: all }, onDone, { signal });
    return this.#whileRunning(ids, Promise.all(blocks.map(withBase)).then(deal));
  }

  #whileRunning(ids: readonly string[], work: Promise<void>): Promise<void> {
    const done = work.finally(() => {
      for (const id of ids) this.#running.delete(id);
    });
    const ended = done.catch(() => undefined);
    for (const id of ids) this.#running.set(id, ended);
    return done;
  }

  #noteVerified({ announced, signal }: Job, task: Task): void {
    if (announced?.arrival.isOpen === false)
      announced.arrival = { isOpen: signal?.aborted !== true, isAnnounced: true };
    const arrival = announced?.arrival ?? this.#arrivals.getOrInsertComputed(idOfTasks(task), () => ({ isOpen: true }));
    const verified = { arrival, atMs: this.#context.clock.monotonicMs() };
    for (const block of task.blocks) this.#verified.set(idIn(task, block), verified);
  }

  /**
   * A block of a version that was committed is read again for the next version that needs it, because it may have been
   * damaged or deleted since. Announcements do not spend that time. No block is trusted for longer than its early
   * part is sure to last, and announced parts do not outlast a lack of space.
   */
  #isHere(job: Job, { ref }: PlacedRef): boolean {
    const verified = this.#verified.get(idIn(job, ref));
    if (verified === undefined) return false;
    const { arrival, atMs } = verified;
    if (this.#context.clock.monotonicMs() - atMs >= earlyPartsMs.ifSpaceIsNeeded) return false;
    if (arrival.isAnnounced !== true) return arrival.isOpen || job.announced !== undefined;
    if (this.#isSpaceNeeded()) arrival.isOpen = false;
    return arrival.isOpen;
  }
}

function chargeOf({ ref }: PlacedRef): number {
  return Math.max(minChargedBytes, ref.bytes);
}

function idIn({ classId }: Delivery, { name }: Block): string {
  return `${classId} ${name}`;
}
