/** Reads this site's copy of a bucket for a verification: its records, their digests, and which have lost blocks. */

import type { CallOptions } from '../../../../base/async/abort.ts';
import { acquireForBlock } from '../../../../base/async/memory-budget.ts';
import { mapBounded } from '../../../../base/async/promises.ts';
import { Steps } from '../../../../base/async/steps.ts';
import { compareBytes, successor } from '../../../../base/bytes.ts';
import { isCopysetError } from '../../../../base/errors.ts';
import { startHash } from '../../../../base/hash/hash.ts';
import { give } from '../../../../base/memory/block-memory.ts';
import type { BucketId } from '../../../../contracts/storage/ids.ts';
import {
  type Content,
  tombstoneKey,
  type VersionName,
  type VersionRecord,
  versionCodec,
  versionKey,
  versionsIn,
} from '../../../../store/catalog/records/version.ts';
import { allRepairs, findRepair } from '../../../../store/catalog/repair-queue.ts';
import { readRecord } from '../../../../store/catalog/stored.ts';
import type { Entry, Kv } from '../../../../store/kv/kv.ts';
import { withRetriedReads } from '../../../../store/kv/retried-reads.ts';
import { decodeNode, walkContent } from '../../../../store/object/content/manifest.ts';
import type { BlockLocation } from '../../../../store/replica/block-store.ts';
import { rangeAfter } from '../../link/serve-links.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import { sharedBytes } from './differences.ts';
import type { Bounds, DigestedRange, VersionCopy } from './messages.ts';

/** A stored version with its catalog key. */
export type Listed = VersionCopy & { readonly key: Uint8Array; readonly record: VersionRecord };

const versionsPerPage = 512;
const checksAtOnce = 16;
const blocksPerBatch = 500;

export class LocalCopy {
  readonly #deps: SiteDependencies;
  readonly #kv: Kv;
  readonly #bucket: BucketId;
  readonly #call: CallOptions;
  #hasQueue: Promise<boolean> | undefined;

  constructor(deps: SiteDependencies, bucket: BucketId, { signal }: CallOptions) {
    this.#deps = deps;
    this.#kv = withRetriedReads(deps.context.kv, deps.context.clock);
    this.#bucket = bucket;
    this.#call = { signal };
  }

  /** Yields the first `limit` versions within the bounds, in key order. */
  async *pages({ after, last }: Bounds, limit = Number.POSITIVE_INFINITY): AsyncGenerator<readonly Listed[]> {
    const kv = this.#kv;
    const all = rangeAfter(versionsIn(this.#bucket), after);
    const to = last === undefined || compareBytes(last, all.to) >= 0 ? all.to : successor(last);
    for (let [from, left] = [all.from, limit]; left > 0 && compareBytes(from, to) < 0;) {
      const { entries, more } = await kv.range({ from, to, limit: Math.min(left, versionsPerPage) }, this.#call);
      const page = await this.#describe(entries);
      yield page;
      if (!more) return;
      from = successor((page.at(-1) as Listed).key);
      left -= page.length;
    }
  }

  /** Versions often share their content, so each content is checked only once. */
  async #describe(entries: readonly Entry[]): Promise<Listed[]> {
    const versions = entries.map(({ key, value }) => ({
      key,
      record: versionCodec.decode(value),
      isRemoved: false,
      hasLostBlocks: false,
    }));
    const byContent = Map.groupBy(versions, ({ record: { classId, manifest, blocks } }) =>
      [classId, manifest?.name, ...blocks.map(({ name }) => name)].join(),
    );
    const recordOf = (same: readonly Listed[]) => (same[0] as Listed).record;
    const lost = await this.#findLost([...byContent.values()].map(recordOf));
    for (const same of byContent.values()) for (const version of same) version.hasLostBlocks = lost.has(recordOf(same));
    return versions;
  }

  /** Cuts the bounds into ranges of `size` versions. The last range has fewer, and ends where the bounds end. */
  async *ranges(bounds: Bounds, size: number, limit?: number): AsyncGenerator<DigestedRange> {
    let range = new RangeDigest(bounds.after);
    for await (const page of this.pages(bounds, limit)) {
      for (const version of page) {
        if (range.add(version) < size) continue;
        yield range.end(version.key);
        range = new RangeDigest(version.key);
      }
    }
    yield range.end(bounds.last);
  }

  /** The version is read before the tombstone, because a removal in between replaces the former with the latter. */
  async inspect(name: VersionName): Promise<VersionCopy> {
    const kv = this.#kv;
    const record = (await readRecord(kv, versionCodec, versionKey(this.#bucket, name), this.#call))?.record;
    if (record !== undefined)
      return { record, isRemoved: false, hasLostBlocks: (await this.#findLost([record])).size > 0 };
    const isRemoved = (await kv.get(tombstoneKey(this.#bucket, name), this.#call)) !== undefined;
    return { isRemoved, hasLostBlocks: false };
  }

  inspectAll(names: readonly VersionName[]): Promise<VersionCopy[]> {
    return mapBounded(names, checksAtOnce, (name) => this.inspect(name));
  }

  /** Reads and verifies all blocks. */
  async isReadable(content: Content): Promise<boolean> {
    return !(await this.#someBlock(content, async (block) => !(await this.canRead(block))));
  }

  async canRead(block: BlockLocation): Promise<boolean> {
    const { blocks, memory } = this.#deps.context;
    using _ = await acquireForBlock(memory, block.bytes ?? 1, this.#call);
    return await blocks
      .read(block, { ...this.#call, skipsTiers: true })
      .then(give)
      .then(() => true, falseIfUnavailable);
  }

  /** Returns the contents with an unreadable block. Only the blocks that this site has a reason to doubt are read. */
  async #findLost(contents: readonly Content[]): Promise<Set<Content>> {
    const steps = new Steps(this.#deps.context.clock);
    const lost = new Set<Content>();
    const pending: { readonly block: BlockLocation; readonly content: Content }[] = [];
    const flush = async () => {
      const batch = pending.splice(0);
      const blocks = batch.map(({ block }) => block);
      const doubtful = new Set((await this.#deps.findDoubtful?.(blocks, this.#call)) ?? blocks);
      await mapBounded(batch, checksAtOnce, async ({ block, content }) => {
        const mustRead = !lost.has(content) && (doubtful.has(block) || (await this.#isQueued(block)));
        if (mustRead && !(await this.canRead(block))) lost.add(content);
      });
      if (steps.isPauseDue()) await steps.pause(this.#call);
    };
    await mapBounded(contents, checksAtOnce, async (content) => {
      const isLost = await this.#someBlock(content, async (block) => {
        if (pending.push({ block, content }) === blocksPerBatch) await flush();
        return lost.has(content);
      });
      if (isLost) lost.add(content);
    });
    await flush();
    return lost;
  }

  /**
   * Whether a block passes the test, or the volumes cannot supply the manifest. A copy in a cache tier does not count.
   */
  async #someBlock(content: Content, test: (block: BlockLocation) => Promise<boolean>): Promise<boolean> {
    const { classId } = content;
    const { blocks } = this.#deps.context;
    const readNode = (node: BlockLocation) => blocks.read(node, { ...this.#call, skipsTiers: true }).then(decodeNode);
    const walk = { ...this.#call, readNode, skipsRepeats: true };
    try {
      for await (const { ref } of walkContent(this.#deps.context, content, walk))
        if (await test({ ...ref, classId })) return true;
      return false;
    } catch (error) {
      return !falseIfUnavailable(error);
    }
  }

  /** Whether the block awaits repair. A damaged block is queued before any node knows that it has no good copy. */
  async #isQueued(block: BlockLocation): Promise<boolean> {
    const kv = this.#kv;
    this.#hasQueue ??= kv.range({ ...allRepairs, limit: 1 }, this.#call).then(({ entries }) => entries.length > 0);
    return (await this.#hasQueue) && (await findRepair(kv, block, this.#call)) !== undefined;
  }
}

export function falseIfUnavailable(error: unknown): false {
  if (isCopysetError(error, 'block.unavailable')) return false;
  throw error;
}

/** The SHA-256 of the shared bytes of some versions, each preceded by its length. */
class RangeDigest {
  readonly #after: Uint8Array | undefined;
  readonly #hash = startHash('sha256');
  readonly #length = Buffer.alloc(4);
  #versions = 0;
  #hasLostBlocks = false;

  constructor(after: Uint8Array | undefined) {
    this.#after = after;
  }

  /** Returns the number of versions so far. */
  add({ record, hasLostBlocks }: Listed): number {
    const bytes = sharedBytes(record);
    this.#length.writeUInt32BE(bytes.byteLength);
    this.#hash.update(this.#length).update(bytes);
    this.#hasLostBlocks ||= hasLostBlocks;
    return ++this.#versions;
  }

  end(last: Uint8Array | undefined): DigestedRange {
    const digest = this.#hasLostBlocks ? undefined : this.#hash.digest();
    return { after: this.#after, last, versions: this.#versions, digest };
  }
}
