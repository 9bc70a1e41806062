/**
 * Repair meets blocks that it cannot read although nothing is lost: the remains of an aborted PUT, and garbage that
 * was only partly deleted. Only the catalog can tell them from lost data, and a scan of a large one takes hours. So
 * the marks of the last pass of garbage collection are kept, and answer that question:
 *
 * 1. A marked block may have a reference, so it never counts as garbage.
 * 2. For the other blocks, the references in the change log since the end of the mark phase are marked too.
 * 3. A block that is still unmarked has no reference now. A running write may be about to commit one.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { shareNextCall } from '../../../base/async/shared-call.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { Kv, KvStatus, Revision } from '../../kv/kv.ts';
import type { BlockLocation } from '../../replica/block-store.ts';
import type { WalkContext } from '../content/manifest.ts';
import type { LiveSet } from './live-set.ts';
import { changesPageSize, contentsOf, manifestsAtOnce, markContent } from './mark-phase.ts';
import { isInSlice } from './slices.ts';

/**
 * Resolves with those of the blocks that certainly have no reference. It may leave out any number of them. It rejects
 * if the change log or a manifest cannot be read.
 */
export type FindGarbage = (blocks: readonly BlockLocation[], options: CallOptions) => Promise<BlockLocation[]>;

/** The result of a mark phase whose reads were confirmed. It has all references up to `revision`. */
type Marks = Pick<KvStatus, 'revision' | 'incarnation'> & {
  readonly liveSet: LiveSet;
  /** Rejects if the catalog has been old since the pass began. */
  readonly confirmCatalog: ((options: CallOptions) => Promise<void>) | undefined;
};

type Parts = WalkContext & { readonly kv: Kv };

export class KnownReferences {
  readonly #parts: Parts;
  readonly #marks: Marks;
  readonly #catchUp = shareNextCall((call) => this.#readChanges(call));
  /** The changes up to this revision are marked. An aborted call keeps its progress here for the next one. */
  #followed: Revision;

  constructor(parts: Parts, marks: Marks) {
    this.#parts = parts;
    this.#marks = marks;
    this.#followed = marks.revision;
  }

  /** See `FindGarbage`. */
  async findGarbage(blocks: readonly BlockLocation[], call: CallOptions): Promise<BlockLocation[]> {
    const { liveSet } = this.#marks;
    const isUnmarked = (block: BlockLocation) => isInSlice(liveSet.slice, block.name) && !liveSet.has(block);
    if (blocks.some(isUnmarked)) await this.#catchUp(call);
    return blocks.filter(isUnmarked);
  }

  async #readChanges(call: CallOptions): Promise<void> {
    const { kv } = this.#parts;
    const { liveSet, confirmCatalog } = this.#marks;
    const end = await this.#currentRevision(call);
    while (this.#followed < end) {
      const changes = await kv.changes(this.#followed, changesPageSize, call);
      const contents = changes.flatMap(contentsOf);
      await mapBounded(contents, manifestsAtOnce, (content) => markContent(this.#parts, liveSet, content, call));
      this.#followed = changes.at(-1)?.revision ?? end;
    }
    await this.#currentRevision(call);
    await confirmCatalog?.(call);
  }

  /** Rejects after a failover, because the same revisions may then stand for other changes. */
  async #currentRevision(call: CallOptions): Promise<Revision> {
    const { revision, incarnation } = await this.#parts.kv.status(call);
    if (incarnation === this.#marks.incarnation && revision >= this.#followed) return revision;
    throw new CopysetError('kv.compacted', 'the catalog may have lost changes since garbage was last collected');
  }
}
