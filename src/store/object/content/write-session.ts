/**
 * Tracks one request that writes content. The session remembers which copies are missing, and adds those to the repair
 * queue before the commit. It also remembers each block's copyset. If the layout changes, the blocks are copied to
 * their new copysets before anything is acknowledged. Garbage collection treats the session as a running write until
 * `end` is called.
 *
 * Garbage collection does not wait for a node that has been expelled, and a database that loses its last commits can
 * undo the expulsion. So a write that has lived through a lapse of its node's lease confirms all its blocks again
 * (docs/design/garbage-collection.md).
 *
 * A long write *settles* its older blocks: it queues their missing copies early, and forgets their names. If their
 * partitions move or the lease lapses, the commit finds them again in the content.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { TeamSemaphore } from '../../../base/teams/team-semaphore.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { type BlockName, partitionOf } from '../../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { BlockRef } from '../../catalog/codec.ts';
import type { Content } from '../../catalog/records/version.ts';
import { enqueueRepairs, type RepairEntry } from '../../catalog/repair-queue.ts';
import { protectBlock } from '../../catalog/trash.ts';
import type { PlacementGuard } from '../../catalog/versions.ts';
import type { BlockLocation, BlockToWrite, WrittenBlock } from '../../replica/block-store.ts';
import type { ObjectContext } from '../context.ts';
import { decodeNode, walkContent } from './manifest.ts';
import { SettledBlocks } from './settled-blocks.ts';

/** Background work fails with `disk.full` rather than take the space that is kept for clients. */
type Urgency = { readonly isBackground?: boolean };

type WritePolicy = Urgency & { readonly classId: number; readonly quorum: number };

type CommitOptions = CallOptions & {
  /** What the commit refers to. Without it, a long write fails with `busy` if it has to confirm settled blocks. */
  readonly contents?: readonly Content[] | undefined;
};

/** Says which blocks a commit confirms: all of them after a lapse, and otherwise those whose copyset has changed. */
type Confirming = CommitOptions & { readonly which: 'all' | 'moved'; readonly settled: SettledBlocks | undefined };

const maxPlacements = 16;
/** A tiny block counts as this large, and so does a block of a manifest, whose size is unknown. */
const minConfirmedBytes = 256 * KiB;

/**
 * Limits the bytes of the blocks that commits read again. In the budget for bodies, a finished upload would wait behind
 * all new ones for each of its blocks. Each running write has at most one waiter here.
 */
export function newConfirmationLimit(): TeamSemaphore {
  const capacity = 32 * MiB;
  const limits = { capacity, capacityOfTeam: capacity, maxWaitersOfTeam: Number.POSITIVE_INFINITY };
  return new TeamSemaphore('blocks that commits confirm', limits);
}

export class WriteSession {
  readonly #context: ObjectContext;
  readonly #placing: WritePolicy;
  /** The blocks that this session has recently protected from garbage collection. */
  readonly #protected = new Set<BlockName>();
  readonly #written = new Map<BlockName, WrittenBlock>();
  /** Whether the lease has lapsed since the session began. */
  readonly #hasLapsed: () => boolean;
  #settled: SettledBlocks | undefined;
  #isSettling = false;
  #isCommitting = false;
  /** Ends the session. Always call this function, even after a failure. */
  readonly end: () => void;
  /** When the session began, on the monotonic clock. */
  readonly beganMs: number;

  constructor(context: ObjectContext, placing: WritePolicy) {
    this.#context = context;
    this.#placing = placing;
    this.beganMs = context.clock.monotonicMs();
    this.#hasLapsed = watchForLapse(context);
    this.end = context.writes.begin();
  }

  get classId(): number {
    return this.#placing.classId;
  }

  /** Writes bytes as one block; resolves when W copies are durable. */
  write(pieces: readonly Uint8Array[], options?: CallOptions & Urgency): Promise<WrittenBlock> {
    return this.writeSealed(this.#context.blocks.seal(pieces, this.classId), options);
  }

  /** Works like `write`, for a block of the session's class whose name and checksums are known. */
  async writeSealed(
    block: BlockToWrite,
    { isBackground = this.#placing.isBackground, ...options }: CallOptions & Urgency = {},
  ): Promise<WrittenBlock> {
    const { blocks, spaceGuard } = this.#context;
    const { name } = block.address;
    const { quorum } = this.#placing;
    using _ = isBackground ? await spaceGuard?.claimBlock(block, quorum, options) : undefined;
    await this.protect(name, options);
    const written = await blocks.write(block, { ...options, quorum });
    this.#written.set(name, written);
    if (this.#isFull()) await this.#settle(options);
    return written;
  }

  /**
   * Works like `adopt`, for a copy of an object in this site. If all volumes have the block, it is not read: the copy
   * has the same blocks as its source, so neither is safer than the other.
   */
  async share(ref: BlockRef, options: CallOptions = {}): Promise<void> {
    if (!(await this.tryShare(ref, options))) await this.adopt(ref, options);
  }

  /** Works like `share`, but resolves with false instead of reading the block. */
  tryShare(ref: BlockRef, options: CallOptions): Promise<boolean> {
    return this.#tryKeep(ref, undefined, options);
  }

  /** Works like `tryShare` for a block that was just verified. A write quorum is enough, and the rest is repaired. */
  tryKeepVerified(ref: BlockRef, options: CallOptions): Promise<boolean> {
    return this.#tryKeep(ref, this.#placing.quorum, options);
  }

  async #tryKeep(ref: BlockRef, quorum: number | undefined, options: CallOptions): Promise<boolean> {
    await this.protect(ref.name, options);
    const kept = await this.#context.blocks.keep(ref, { ...options, classId: this.classId, quorum });
    if (kept === undefined) return false;
    this.#written.set(ref.name, kept);
    if (this.#isFull()) await this.#settle(options);
    return true;
  }

  /** Reuses a block of another record, and verifies it. Resolves when W copies of the block are durable. */
  async adopt(ref: BlockRef, options: CallOptions = {}): Promise<void> {
    const { classId, quorum } = this.#placing;
    await this.protect(ref.name, options);
    this.#written.set(ref.name, await this.#context.blocks.confirm(ref, { ...options, classId, quorum }));
    if (this.#isFull()) await this.#settle(options);
  }

  #isFull(): boolean {
    return this.#written.size > this.#context.limits.maxTrackedBlocks && !this.#isSettling;
  }

  /** Settles the older half of the blocks. Slow volumes may still be writing the newer ones. */
  async #settle(options: CallOptions): Promise<void> {
    const older = [...this.#written.values().take(Math.ceil(this.#written.size / 2))];
    this.#isSettling = true;
    try {
      await this.#enqueueRepairs(older, options);
    } finally {
      this.#isSettling = false;
    }
    // A commit would overlook blocks that are settled while it runs.
    if (this.#isCommitting) return;
    this.#settled ??= new SettledBlocks(this.#context.blocks);
    for (const block of older) {
      if (this.#written.get(block.ref.name) !== block) continue;
      this.#settled.add(block);
      this.#written.delete(block.ref.name);
      this.#protected.delete(block.ref.name);
    }
  }

  /** Takes the block out of the trash, as every write does first. Concurrent calls share a read of the catalog. */
  async protect(name: BlockName, options: CallOptions): Promise<void> {
    if (this.#protected.has(name)) return;
    await protectBlock(this.#context.kv, { name, classId: this.#placing.classId }, options);
    this.#protected.add(name);
  }

  /**
   * Queues the missing copies for repair, and calls `attempt` to commit, passing it a guard on the layout. If `attempt`
   * returns `layout-moved`, the affected blocks are copied to their new copysets and the commit is retried.
   *
   * If a block is gone after a lapse, this rejects with `write.not_durable`. If the lapse was during `attempt`, which
   * may have committed, it rejects with `kv.unknown_outcome` unless all blocks can be confirmed.
   */
  async commit<T>(
    attempt: (guard: PlacementGuard) => Promise<T | 'layout-moved'>,
    { contents, signal }: CommitOptions = {},
  ): Promise<T> {
    this.#isCommitting = true;
    // The work is done on a copy, because it may fail halfway, and a later commit must then start over.
    const settled = this.#settled && new SettledBlocks(this.#context.blocks, this.#settled);
    const confirm = (which: Confirming['which']) => this.#confirmBlocks({ which, settled, contents, signal });
    let hasLapsed = this.#hasLapsed;
    for (let placements = 0; placements < maxPlacements; placements++) {
      const guard = await this.#context.blocks.guard(this.classId, { signal, isOutdated: placements > 0 });
      if (hasLapsed()) {
        // The new watch begins first, so that a lapse during the confirmation repeats it.
        hasLapsed = watchForLapse(this.#context);
        await confirm('all').catch(failBeforeCommit);
      } else await confirm('moved');
      const outcome = await attempt(guard);
      if (outcome === 'layout-moved') continue;
      // A commit can be on its way during a whole expulsion and rollback. Once it has arrived, it protects the blocks.
      if (hasLapsed()) await confirm('all').catch(failAfterCommit);
      return outcome as T;
    }
    throw new CopysetError('busy', `the layout changed ${maxPlacements} times during one request`);
  }

  async #confirmBlocks(confirming: Confirming): Promise<void> {
    const { which, signal } = confirming;
    for (const [name, block] of this.#written) {
      if (which === 'moved' && this.#context.blocks.isPlaced(block)) continue;
      this.#written.set(name, await this.#confirmBlock(block.ref, block.copyset, confirming));
    }
    await this.#confirmSettled(confirming);
    await this.#enqueueRepairs([...this.#written.values()], { signal });
  }

  async #confirmSettled(confirming: Confirming): Promise<void> {
    const { which, settled, contents, signal } = confirming;
    if (settled === undefined) return;
    const partitions = settled.take(which);
    if (partitions.size === 0) return;
    if (contents === undefined)
      throw new CopysetError('busy', `the ${which === 'all' ? 'lease lapsed' : 'layout changed'} during a long write`);
    const confirm = async (ref: BlockRef) => {
      const formerVolumes = partitions.get(partitionOf(ref.name));
      if (formerVolumes === undefined) return;
      const block = await this.#confirmBlock(ref, formerVolumes, confirming);
      await this.#enqueueRepairs([block], { signal });
      settled.add(block);
    };
    const readNode = async ({ name }: BlockLocation) => {
      await confirm({ name, bytes: 0 });
      return decodeNode(await this.#context.blocks.read({ name, classId: this.classId }, { signal }));
    };
    const walk = { signal, readNode, skipsRepeats: true };
    for (const content of contents)
      for await (const { ref } of walkContent(this.#context, content, walk)) await confirm(ref);
  }

  /** A failover of the database can make all nodes lapse at once, so a block that has all its copies is not read. */
  async #confirmBlock(
    ref: BlockRef,
    alsoOn: readonly VolumeId[],
    { which, signal }: Confirming,
  ): Promise<WrittenBlock> {
    const { blocks, confirmations } = this.#context;
    const { classId, quorum } = this.#placing;
    const kept = which === 'all' ? await blocks.keep(ref, { signal, classId }) : undefined;
    if (kept !== undefined) return kept;
    using _ = await confirmations.acquire(Math.max(minConfirmedBytes, ref.bytes), { signal });
    return await blocks.confirm(ref, { signal, classId, quorum, alsoOn });
  }

  async #enqueueRepairs(written: readonly WrittenBlock[], options: CallOptions): Promise<void> {
    const { kv, clock } = this.#context;
    const repairs: RepairEntry[] = written
      .map((block) => ({ name: block.ref.name, classId: block.classId, volumes: block.missing() }))
      .filter((repair) => repair.volumes.length > 0);
    await enqueueRepairs(kv, repairs, clock.wallMs(), options);
  }
}

function watchForLapse(context: ObjectContext): () => boolean {
  return context.watchForLapse?.() ?? (() => false);
}

const lapseText = 'this node was cut off from the catalog during the write, and cannot confirm that its data is intact';

/** Callers take `block.unavailable` for the loss of data that was already stored. */
function failBeforeCommit(cause: unknown): never {
  if (!isCopysetError(cause, 'block.unavailable')) throw cause;
  throw new CopysetError('write.not_durable', `${lapseText}; write it again`, { cause });
}

/** Callers take most other errors to mean that nothing was committed. */
function failAfterCommit(cause: unknown): never {
  throwIfBug(cause);
  throw new CopysetError('kv.unknown_outcome', `${lapseText}; write it again`, { cause });
}
