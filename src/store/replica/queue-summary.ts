/**
 * Sums up a long repair queue, so that neither `status` nor repair reads it again and again while a node is down. The
 * queue is read once, and the catalog's change log then shows the new entries. A partition in which entries have ended
 * is read again later. Until then the summary has too many gaps, which is safe. See docs/design/status.md.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { compareBytes, successor } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { isCopysetError } from '../../base/errors.ts';
import { partitionCount, partitionOf } from '../../contracts/storage/block-name.ts';
import {
  blockOfRepairKey,
  firstRepairKey,
  isRepairKey,
  type RepairEntry,
  repairCodec,
} from '../catalog/repair-queue.ts';
import type { Change, Entry, Kv, KvStatus, Revision } from '../kv/kv.ts';
import type { Holdings } from './core/may-fail.ts';

/** A queue with up to this many entries is read whenever it is needed. */
export const maxShortQueue = 1_000;

const pageSize = 500;
/** One step reads at most this many pages of the queue, and as many of the change log. */
const pagesPerStep = 8;
/** The summary is dropped after this long without a request. */
const keptMs = 10 * 60_000;
const idleMs = 1_000;

/** The entries of one partition and class that lack the same volumes. */
export type QueueGroup = Pick<RepairEntry, 'classId' | 'volumes'> & { readonly partition: number; blocks: number };

export class QueueTally {
  readonly groups = new Map<string, QueueGroup>();
  /** The revision of the newest entry that was read. */
  revision: Revision = 0;

  addPage(entries: readonly Entry[]): this {
    for (const { value, revision } of entries) {
      this.add(repairCodec.decode(value), { isNew: true });
      this.revision = Math.max(this.revision, revision);
    }
    return this;
  }

  add({ classId, name, volumes }: RepairEntry, { isNew }: { readonly isNew: boolean }): void {
    const partition = partitionOf(name);
    const key = `${classId} ${partition} ${volumes.toSorted().join()}`;
    const group = this.groups.getOrInsertComputed(key, () => ({ classId, volumes, partition, blocks: 0 }));
    if (isNew || group.blocks === 0) group.blocks += 1;
  }
}

export type QueueView = Pick<Holdings, 'backlog'> & {
  readonly groups: readonly QueueGroup[];
  /** Whether the queue has exactly these groups. Their numbers of blocks are always estimates. */
  readonly isExact: boolean;
};

export class QueueSummary {
  readonly #kv: Kv;
  readonly #clock: Clock;
  readonly #lock = new Semaphore('the summary of the repair queue', 1, 1_000);
  #followed: FollowedQueue | undefined;
  #wantedUntilMs = Number.NEGATIVE_INFINITY;
  #pauseMs = idleMs;

  constructor(kv: Kv, clock: Clock) {
    this.#kv = kv;
    this.#clock = clock;
  }

  get isKept(): boolean {
    return this.#clock.monotonicMs() < this.#wantedUntilMs;
  }

  /** The pause before the next `round`. */
  get pauseMs(): number {
    return this.#pauseMs;
  }

  /** Call this when the queue is long. The background job then keeps the summary up to date. */
  keep(): void {
    this.#wantedUntilMs = this.#clock.monotonicMs() + keptMs;
  }

  /** Takes one step, whose cost is limited. Unless the result has a `backlog`, it covers all earlier commits. */
  async read(call: CallOptions): Promise<QueueView> {
    this.keep();
    const { followed, isCurrent } = await this.#step({ rereads: false }, call);
    const ageMs = Math.round(this.#clock.monotonicMs() - followed.caughtUpAtMs);
    const backlog = isCurrent ? undefined : { readPercent: followed.readPercent, ageMs };
    return { groups: followed.groups(), isExact: isCurrent && !followed.hasDuePartitions, backlog };
  }

  /** Catching up takes at most half of the time, and reading partitions again takes a tenth. */
  async round(call: CallOptions): Promise<void> {
    this.#pauseMs = idleMs;
    if (!this.isKept) {
      this.#followed = undefined;
      return;
    }
    const beganMs = this.#clock.monotonicMs();
    const { followed, isCurrent } = await this.#step({ rereads: true }, call);
    const tookMs = Math.ceil(this.#clock.monotonicMs() - beganMs);
    if (!isCurrent) this.#pauseMs = tookMs;
    else if (followed.hasDuePartitions) this.#pauseMs = 9 * tookMs;
    else if (followed.groups().reduce((sum, { blocks }) => sum + blocks, 0) < maxShortQueue / 2)
      this.#wantedUntilMs = Number.NEGATIVE_INFINITY;
  }

  async #step({ rereads }: { readonly rereads: boolean }, { signal }: CallOptions) {
    const call = { signal };
    const beganMs = this.#clock.monotonicMs();
    using _ = await this.#lock.acquire(1, call);
    const status = await this.#kv.status(call);
    // A round may drop the summary while this step waits.
    let followed = this.#followed;
    if (followed === undefined || !(await followed.follow(status, call)))
      followed = new FollowedQueue(this.#kv, status);
    this.#followed = followed;
    const hasCaughtUp = followed.revision >= status.revision;
    if (hasCaughtUp) followed.caughtUpAtMs = beganMs;
    for (let pages = 0; pages < pagesPerStep && (rereads || followed.readPercent < 100); pages++)
      await followed.readPage(call);
    return { followed, isCurrent: hasCaughtUp && followed.readPercent === 100 };
  }
}

/** A failed call changes nothing here, so the next step continues at the same place. */
class FollowedQueue {
  /** The change log has been applied up to here. */
  revision: Revision;
  caughtUpAtMs = 0;
  readonly #kv: Kv;
  readonly #incarnation: string;
  readonly #tallies = new Map<number, QueueTally>();
  /** The partitions to read, in the order in which they became due. */
  readonly #due = new Set(Array(partitionCount).keys());
  /** The partition in which the last page has ended. */
  #reading: { readonly partition: number; readonly tally: QueueTally; readonly from: Uint8Array } | undefined;

  constructor(kv: Kv, { revision, incarnation }: KvStatus) {
    this.#kv = kv;
    this.revision = revision;
    this.#incarnation = incarnation;
  }

  get readPercent(): number {
    return Math.floor((100 * this.#tallies.size) / partitionCount);
  }

  get hasDuePartitions(): boolean {
    return this.#due.size > 0 || this.#reading !== undefined;
  }

  groups(): QueueGroup[] {
    const tallies = [...this.#tallies.values()];
    if (this.#reading !== undefined && !this.#tallies.has(this.#reading.partition)) tallies.push(this.#reading.tally);
    return tallies.flatMap(({ groups }) => [...groups.values()]);
  }

  /** Returns false if the log no longer has the changes, so that the queue must be read anew. */
  async follow({ revision, incarnation }: KvStatus, call: CallOptions): Promise<boolean> {
    if (incarnation !== this.#incarnation) return false;
    try {
      for (let pages = 0; pages < pagesPerStep && this.revision < revision; pages++) {
        const changes = await this.#kv.changes(this.revision, pageSize, call);
        for (const change of changes) this.#apply(change);
        this.revision = changes.at(-1)?.revision ?? revision;
      }
      return true;
    } catch (error) {
      if (!isCopysetError(error, 'kv.compacted')) throw error;
      return false;
    }
  }

  #apply({ revision, puts, deletes }: Change): void {
    for (const key of deletes.filter(isRepairKey)) this.#due.add(partitionOfKey(key));
    for (const { key, value } of puts.filter((put) => isRepairKey(put.key))) {
      const record = repairCodec.decode(value);
      const partition = partitionOf(record.name);
      const reading = this.#reading;
      const wasPassed = reading?.partition === partition && compareBytes(key, reading.from) < 0;
      for (const tally of [this.#tallies.get(partition), wasPassed ? reading.tally : undefined]) {
        if (tally === undefined) continue;
        tally.add(record, { isNew: record.repeats === undefined && revision > tally.revision });
        if (record.repeats === undefined) continue;
        // An entry that was written again may have left another group.
        const ofClass = [...tally.groups.values()].filter(({ classId }) => classId === record.classId);
        if (ofClass.length > 1) this.#due.add(partition);
      }
    }
  }

  /** One page may cover several partitions, if they are due and adjacent. */
  async readPage(call: CallOptions): Promise<void> {
    const reading = this.#reading;
    const first = reading?.partition ?? this.#due.values().next().value;
    if (first === undefined) return;
    let end = first + 1;
    while (this.#due.has(end)) end += 1;
    const query = { from: reading?.from ?? firstRepairKey(first), to: firstRepairKey(end), limit: pageSize };
    const { entries, more } = await this.#kv.range(query, call);
    const byPartition = Map.groupBy(entries, ({ key }) => partitionOfKey(key));
    const last = more ? entries.at(-1) : undefined;
    for (let partition = first; partition < end; partition++) {
      const isContinued = partition === reading?.partition;
      const tally = (isContinued ? reading.tally : new QueueTally()).addPage(byPartition.get(partition) ?? []);
      if (!isContinued) this.#due.delete(partition);
      if (last !== undefined && partition === partitionOfKey(last.key)) {
        this.#reading = { partition, tally, from: successor(last.key) };
        return;
      }
      this.#tallies.set(partition, tally);
      this.#reading = undefined;
    }
  }
}

function partitionOfKey(key: Uint8Array): number {
  return partitionOf(blockOfRepairKey(key).name);
}
