/** Fetches the blocks that the edge lacks, each once for all who wait for it, and verifies them by their names. */
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { type BlockName, knownNameHash, nameBlock } from '../../base/block-name.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { BucketId } from '../../base/ids.ts';
import { KiB, MiB } from '../../base/units.ts';
import type { VersionRecord } from '../../store/catalog/records/version.ts';
import { type ManifestNodes, walkContent } from '../../store/object/content/manifest.ts';
import type { BlockLocation, BlockStore } from '../../store/replica/block-store.ts';
import { Downloader, maxManifestBytes } from '../sites/link/download.ts';
import type { WantedBlock } from '../sites/link/messages.ts';
import type { BlockCache } from './block-cache.ts';
import { type Upstream, upstreamName } from './upstream.ts';

/** A block, and the version through which the edge may have it. `bytes` is undefined for a node of a manifest. */
export type Wanted = Pick<WantedBlock, 'name' | 'bytes' | 'of'>;

export type Located = { readonly bucket: BucketId; readonly version: VersionRecord };

type Range = { readonly from: number; readonly to: number };

export type FetcherOptions = CallOptions & {
  readonly cache: BlockCache;
  readonly upstream: Upstream;
  readonly nodes: ManifestNodes;
  readonly clock: Clock;
};

const maxWaiting = 16_384;
const minChargedBytes = 32 * KiB;

export class Fetcher {
  readonly cache: BlockCache;
  readonly upstream: Upstream;
  readonly #options: FetcherOptions;
  /** Small blocks have requests and memory of their own, so that they do not wait for a large model. */
  readonly #lanes: Readonly<Record<'small' | 'large', { readonly downloader: Downloader; readonly memory: Semaphore }>>;
  readonly #running = new Map<BlockName, Promise<Uint8Array | undefined>>();

  constructor(options: FetcherOptions) {
    const { cache, upstream } = options;
    this.cache = cache;
    this.upstream = upstream;
    this.#options = options;
    const onBytes = (bytes: number) => upstream.noteBytes(bytes);
    const lane = (bytes: number) => ({
      downloader: new Downloader({ ...options, peers: upstream.peers, site: upstreamName, onBytes }),
      memory: new Semaphore('blocks from the upstream', bytes, maxWaiting),
    });
    this.#lanes = { small: lane(16 * MiB), large: lane(128 * MiB) };
  }

  /**
   * Resolves when the cache has the block. If the cache cannot store it, the result is the block's content. A short
   * loss of the connection is waited out. The signal ends only this caller's wait.
   */
  load(block: Wanted, { signal }: CallOptions = {}): Promise<Uint8Array | undefined> {
    if (this.cache.touch(block.name)) return Promise.resolve(undefined);
    const running = this.#running.get(block.name);
    if (running === undefined) return raceAbort(this.#start(block), signal);
    return raceAbort(running, signal).catch((error: unknown) => {
      // The other caller may have named a version that has since been deleted, while this caller's has the same block.
      if (!isCopysetError(error, 'block.unavailable')) throw error;
      return raceAbort(this.#running.get(block.name) ?? this.#start(block), signal);
    });
  }

  /** Works like `load`, but rejects as soon as the upstream is known to be down. */
  async loadNow(block: Wanted, options: CallOptions): Promise<Uint8Array | undefined> {
    if (this.cache.touch(block.name)) return undefined;
    return await this.upstream.whileUp((call) => this.load(block, call), options);
  }

  /**
   * Returns the blocks that a range of the version needs, with the manifest's nodes where they are read. Those are
   * fetched if necessary. With `isLocal`, a missing node rejects with `block.missing` instead.
   */
  async blocksOf(located: Located, range: Range, options: CallOptions & { readonly isLocal?: boolean }) {
    const { bucket, version } = located;
    const place = (at: number) => ({ bucket, key: version.key, stamp: version.stamp, site: version.site, at });
    const blocks: Wanted[] = [];
    const readNode = async ({ name }: BlockLocation) => {
      const node = { name, of: place(0) };
      if (options.isLocal === true && !this.cache.has(name))
        throw new CopysetError('block.missing', `the edge lacks the manifest of "${version.key}"`);
      const fetched = await this.loadNow(node, options);
      blocks.push(node);
      return this.#options.nodes.read(name, async () => fetched ?? this.#readNode(node, options));
    };
    // The walk reads nothing from a block store, because it has `readNode`.
    for await (const { ref, at } of walkContent(undefined as unknown as BlockStore, version, { ...range, readNode }))
      blocks.push({ name: ref.name, bytes: ref.bytes, of: place(at) });
    return blocks;
  }

  /** Resolves when all running fetches have ended. Abort the signal of the options first. */
  async settled(): Promise<void> {
    await Promise.allSettled(this.#running.values());
  }

  async #readNode(node: Wanted, options: CallOptions): Promise<Uint8Array> {
    const read = () => this.cache.read(node.name, undefined, options);
    const bytes = (await read()) ?? (await this.loadNow(node, options)) ?? (await read());
    if (bytes === undefined) throw thrashing();
    return bytes;
  }

  #start(block: Wanted): Promise<Uint8Array | undefined> {
    const running = this.#fetch(block).finally(() => this.#running.delete(block.name));
    this.#running.set(block.name, running);
    return running;
  }

  async #fetch(block: Wanted): Promise<Uint8Array | undefined> {
    const { name, bytes = maxManifestBytes } = block;
    const { downloader, memory } = this.#lanes[bytes > MiB / 2 ? 'large' : 'small'];
    using _ = await memory.acquire(Math.min(memory.capacity, Math.max(minChargedBytes, bytes)), this.#options);
    const content = await downloader.download({ ...block, classId: 0 });
    if (nameBlock([content], knownNameHash(name)) !== name)
      throw new CopysetError('block.unavailable', `the upstream sent wrong bytes for a block of "${block.of?.key}"`);
    return (await this.cache.put(name, content)) ? undefined : content;
  }
}

/** The error for a block that is evicted or damaged again before it can be read. */
export function thrashing(): CopysetError {
  return new CopysetError('busy', 'the edge loses blocks before they are read; raise its budget, or check its disk');
}
