/**
 * Tracks one request that writes content. The session remembers which copies are missing, and adds those to the repair
 * queue before the commit. It also remembers each block's copyset. If the layout changes, the blocks are copied to
 * their new copysets before anything is acknowledged. Garbage collection treats the session as a running write until
 * `end` is called.
 *
 * A long write *settles* its older blocks: it queues their missing copies early, and forgets their names. If their
 * partitions move, the commit finds them again in the content.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { type BlockName, partitionOf } from '../../../base/block-name.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { BlockRef } from '../../catalog/codec/fields.ts';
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
  /** What the commit refers to. Without it, a long write fails with `busy` if settled blocks have to move. */
  readonly contents?: readonly Content[];
};

const maxPlacements = 16;

export class WriteSession {
  readonly #context: ObjectContext;
  readonly #placing: WritePolicy;
  /** The blocks that this session has recently protected from garbage collection. */
  readonly #protected = new Set<BlockName>();
  readonly #written = new Map<BlockName, WrittenBlock>();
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
    const { blocks, room } = this.#context;
    const { name } = block.address;
    const { quorum } = this.#placing;
    using _ = isBackground ? await room?.claimBlock(block, quorum, options) : undefined;
    await this.#protect(name, options);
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
  async tryShare(ref: BlockRef, options: CallOptions): Promise<boolean> {
    await this.#protect(ref.name, options);
    const kept = await this.#context.blocks.keep(ref, { ...options, classId: this.classId });
    if (kept === undefined) return false;
    this.#written.set(ref.name, kept);
    if (this.#isFull()) await this.#settle(options);
    return true;
  }

  /** Reuses a block of another record, and verifies it. Resolves when W copies of the block are durable. */
  async adopt(ref: BlockRef, options: CallOptions = {}): Promise<void> {
    const { classId, quorum } = this.#placing;
    await this.#protect(ref.name, options);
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

  async #protect(name: BlockName, options: CallOptions): Promise<void> {
    if (this.#protected.has(name)) return;
    await protectBlock(this.#context.kv, { name, classId: this.#placing.classId }, options);
    this.#protected.add(name);
  }

  /**
   * Queues the missing copies for repair, and calls `attempt` to commit, passing it a guard on the layout. If `attempt`
   * returns `layout-moved`, the affected blocks are copied to their new copysets and the commit is retried.
   */
  async commit<T>(
    attempt: (guard: PlacementGuard) => Promise<T | 'layout-moved'>,
    { contents, signal }: CommitOptions = {},
  ): Promise<T> {
    const options = { signal };
    this.#isCommitting = true;
    // The work is done on a copy, because it may fail halfway, and a later commit must then start over.
    const settled = this.#settled && new SettledBlocks(this.#context.blocks, this.#settled);
    for (let placements = 0; placements < maxPlacements; placements++) {
      const guard = await this.#context.blocks.guard(this.#placing.classId, { ...options, isOutdated: placements > 0 });
      await this.#placeAgain(options);
      if (settled !== undefined) await this.#placeSettled(settled, contents, options);
      await this.#enqueueRepairs([...this.#written.values()], options);
      const outcome = await attempt(guard);
      if (outcome !== 'layout-moved') return outcome as T;
    }
    throw new CopysetError('busy', `the layout changed ${maxPlacements} times during one request`);
  }

  async #placeAgain(options: CallOptions): Promise<void> {
    const { blocks } = this.#context;
    const { classId, quorum } = this.#placing;
    for (const [name, block] of this.#written) {
      if (blocks.isPlaced(block)) continue;
      this.#written.set(name, await blocks.confirm(block.ref, { ...options, classId, quorum, alsoOn: block.copyset }));
    }
  }

  async #placeSettled(settled: SettledBlocks, contents: CommitOptions['contents'], options: CallOptions) {
    const moved = settled.takeMoved();
    if (moved.size === 0) return;
    if (contents === undefined) throw new CopysetError('busy', 'the layout changed during a long write');
    const { blocks } = this.#context;
    const { classId, quorum } = this.#placing;
    const place = async (ref: BlockRef) => {
      const alsoOn = moved.get(partitionOf(ref.name));
      if (alsoOn === undefined) return;
      const block = await blocks.confirm(ref, { ...options, classId, quorum, alsoOn });
      await this.#enqueueRepairs([block], options);
      settled.add(block);
    };
    const readNode = async ({ name }: BlockLocation) => {
      await place({ name, bytes: 0 });
      return decodeNode(await blocks.read({ name, classId }, options));
    };
    const walk = { ...options, readNode, skipsRepeats: true };
    for (const content of contents)
      for await (const { ref } of walkContent(this.#context, content, walk)) await place(ref);
  }

  async #enqueueRepairs(written: readonly WrittenBlock[], options: CallOptions): Promise<void> {
    const { kv, clock } = this.#context;
    const repairs: RepairEntry[] = written
      .map((block) => ({ name: block.ref.name, classId: block.classId, volumes: block.missing() }))
      .filter((repair) => repair.volumes.length > 0);
    await enqueueRepairs(kv, repairs, clock.wallMs(), options);
  }
}
