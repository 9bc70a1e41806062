/** Fetches the blocks that the edge lacks, each once for all who wait for it, and verifies them by their names. */
import type { CallOptions } from '../../base/async/abort.ts';
import { Steps } from '../../base/async/steps.ts';
import type { Clock } from '../../base/clock.ts';
import { becauseOf } from '../../base/error-subcodes.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { moveOut } from '../../base/memory/block-memory.ts';
import { TeamSemaphore } from '../../base/teams/team-semaphore.ts';
import { KiB, MiB } from '../../base/units.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import type { VersionRecord } from '../../store/catalog/records/version.ts';
import type { BlockCache } from '../../store/disk-cache/block-cache.ts';
import { type ManifestNodes, walkContent } from '../../store/object/content/manifest.ts';
import type { BlockLocation } from '../../store/replica/block-store.ts';
import { type Downloader, maxManifestBytes, patiently } from '../sites/blocks/download.ts';
import type { WantedBlock } from '../sites/protocol/messages.ts';
import type { EdgeBases } from './bases.ts';
import type { Fleet } from './fleet/fleet.ts';
import { SharedCache } from './fleet/shared-cache.ts';
import { fetchQueue, maxWaitingFetches, RunningFetches } from './running-fetches.ts';
import type { Upstream } from './upstream.ts';

/** A block, and the version through which the edge may have it. `bytes` is undefined for a node of a manifest. */
export type Wanted = Pick<WantedBlock, 'name' | 'bytes' | 'of'>;

/** A version has a `pass` if it comes from a read plan. */
export type Located = {
  readonly bucket: BucketId;
  readonly version: VersionRecord;
  readonly pass?: Uint8Array | undefined;
};

export type DataBlock = Wanted & { readonly bytes: number; readonly of: NonNullable<Wanted['of']> };

/** Consecutive blocks of a range, and the nodes of the manifest that list them. The next page begins at `end`. */
type Page = { readonly blocks: DataBlock[]; readonly nodes: Wanted[]; readonly end: number; readonly isLast: boolean };

type PageOptions = CallOptions & {
  /** A missing node of the manifest rejects with `block.missing`, instead of being fetched. */
  readonly isLocal?: boolean;
  /** The download has begun. A node in memory then suffices, and a short loss of the connection is waited out. */
  readonly hasBegun?: boolean;
};

type Range = { readonly from: number; readonly to: number };

export type FetcherOptions = CallOptions & {
  readonly cache: BlockCache;
  readonly upstream: Upstream;
  readonly downloader: Downloader;
  /** A member of a fleet asks the other members before the site. */
  readonly fleet?: Fleet | undefined;
  /** Without bases, all blocks arrive whole. */
  readonly bases?: EdgeBases;
  readonly nodes: ManifestNodes;
  readonly clock: Clock;
};

export const blocksPerPage = 64;
const maxPrefetchedBlocksOfTeam = 512;
const minChargedBytes = 32 * KiB;
const maxChargedBytes = 8 * MiB;

export class Fetcher {
  readonly cache: BlockCache;
  readonly upstream: Upstream;
  readonly fleet: Fleet | undefined;
  readonly shared: SharedCache | undefined;
  /** The bytes of downloads whose blocks were cached when the download began. */
  fromDiskBytes = 0;
  readonly #options: FetcherOptions;
  /**
   * Teams are queued fairly here, because the downloader serves in order. Small blocks do not wait for a large model.
   */
  readonly #permits: Readonly<Record<'small' | 'large', TeamSemaphore>>;
  /** Each team waits for its own permit, and then shares the transfer with the others. */
  readonly #fromSite: RunningFetches<Uint8Array | undefined>;
  readonly #transfers = new RunningFetches((block) => this.#transfer(block));
  readonly #prefetchLimit = new TeamSemaphore('prefetches', {
    capacity: Infinity,
    capacityOfTeam: maxPrefetchedBlocksOfTeam,
    maxWaitersOfTeam: 0,
  });
  readonly #prefetches = new RunningFetches((block) => this.#prefetchLimit.use(1, () => this.load(block)));

  constructor(options: FetcherOptions) {
    const { cache, upstream, fleet, signal } = options;
    this.cache = cache;
    this.upstream = upstream;
    this.fleet = fleet;
    this.#fromSite = new RunningFetches((block, call) => this.#fetchWithPermit(block, call), {
      signal,
      needsPermit: true,
    });
    this.shared = fleet && new SharedCache({ ...options, fleet, fromSite: this.#fromSite });
    this.#options = options;
    const large = new TeamSemaphore('blocks from the upstream', {
      // A block more than the window holds is ready to enter it.
      get capacity() {
        return options.downloader.windowBytes + maxChargedBytes;
      },
      capacityOfTeam: Infinity,
      maxWaitersOfTeam: maxWaitingFetches,
    });
    this.#permits = { small: fetchQueue('blocks from the upstream', 16 * MiB), large };
  }

  /**
   * Resolves when the cache has the block. If the cache cannot store it, the result is the block's content. A short
   * loss of the connection is waited out. The signal does not affect other callers.
   */
  load(block: Wanted, { signal }: CallOptions = {}): Promise<Uint8Array | undefined> {
    if (this.cache.touch(block.name)) return Promise.resolve(undefined);
    const { shared } = this;
    if (shared === undefined) return this.#fromSite.join(block, { signal });
    // Each attempt begins with the seeder. Otherwise every member would ask the site at the end of an outage.
    return patiently(this.#options, () => shared.get(block, { signal }));
  }

  /** Begins to load a block for which nobody waits yet, unless the team has too many of those. */
  prefetch(block: Wanted): void {
    if (this.cache.touch(block.name) || this.#prefetches.has(block.name)) return;
    this.#prefetches.join(block).catch(() => undefined);
  }

  /** Rejects with `site.unreachable` if only the upstream has one of these missing blocks, and is known to be down. */
  async requireAvailable(blocks: readonly Wanted[], options: CallOptions): Promise<void> {
    if (this.shared !== undefined) await this.shared.requireAvailable(blocks, options);
    else if (blocks.length > 0) this.upstream.throwIfDown();
  }

  /** Works like `load`, but rejects as soon as the upstream is needed and known to be down. */
  async loadNow(block: Wanted, options: CallOptions): Promise<Uint8Array | undefined> {
    if (this.cache.touch(block.name)) return undefined;
    if (this.shared !== undefined) return await this.shared.get(block, options);
    return await this.upstream.whileUp((call) => this.load(block, call), options);
  }

  /** Yields the blocks that a range of the version needs. Between two pages, it holds no node of the manifest. */
  async *pagesOf(located: Located, { from, to }: Range, options: PageOptions): AsyncGenerator<Page> {
    const steps = new Steps(this.#options.clock);
    for (let page: Page | undefined; page?.isLast !== true;) {
      if (steps.isPauseDue()) await steps.pause(options);
      page = await this.firstPageOf(located, { from: page?.end ?? from, to }, options);
      yield page;
    }
  }

  async firstPageOf(located: Located, range: Range, options: PageOptions): Promise<Page> {
    const { bucket, version, pass } = located;
    const place = (at: number) => ({ bucket, key: version.key, stamp: version.stamp, site: version.site, at, pass });
    const blocks: DataBlock[] = [];
    const nodes: Wanted[] = [];
    let end = range.from;
    const readNode = async ({ name }: BlockLocation) => {
      // The site looks for the node on the path to this offset.
      const node = { name, of: place(end) };
      if (options.isLocal === true && !this.cache.has(name))
        throw new CopysetError('block.missing', `the edge lacks the manifest of "${version.key}"`);
      nodes.push(node);
      if (options.hasBegun === true)
        return this.#options.nodes.read(
          name,
          async () => (await this.load(node, options)) ?? this.#readNode(node, options),
        );
      const fetched = await this.loadNow(node, options);
      return this.#options.nodes.read(name, async () => fetched ?? this.#readNode(node, options));
    };
    for await (const { ref, at } of walkContent(this.#options, version, { ...range, readNode })) {
      blocks.push({ name: ref.name, bytes: ref.bytes, of: place(at) });
      end = at + ref.bytes;
      if (blocks.length === blocksPerPage) break;
    }
    return { blocks, nodes, end, isLast: blocks.length < blocksPerPage || end >= range.to };
  }

  /** Resolves when all running fetches have ended. Abort the signal of the options first. */
  async settled(): Promise<void> {
    await this.shared?.settled();
    await this.#fromSite.settled();
  }

  async #readNode(node: Wanted, options: CallOptions): Promise<Uint8Array> {
    const read = () => this.cache.read(node.name, undefined, options);
    const bytes = (await read()) ?? (await this.loadNow(node, options)) ?? (await read());
    if (bytes === undefined) throw thrashing();
    return moveOut(bytes);
  }

  /** A transfer that has begun keeps its permit until it ends, even if the signal aborts. */
  async #fetchWithPermit(block: Wanted, options: CallOptions): Promise<Uint8Array | undefined> {
    const { name, bytes = maxManifestBytes } = block;
    const charged = Math.min(maxChargedBytes, Math.max(minChargedBytes, bytes));
    using _ = await this.#permits[isSmall(block) ? 'small' : 'large'].acquire(charged, options);
    return this.cache.touch(name) ? undefined : await this.#transfers.join(block);
  }

  async #transfer(block: Wanted): Promise<Uint8Array | undefined> {
    const { downloader, bases, signal } = this.#options;
    const onSaved = (bytes: number) => {
      this.upstream.savedBytes += bytes;
    };
    const options = { signal, base: await bases?.find(block), isSmall: isSmall(block), onSaved };
    using arrived = await downloader.download({ ...block, classId: 0 }, options).catch((error: unknown) => {
      if (!isCopysetError(error, 'block.damaged')) throw error;
      throw new CopysetError('block.unavailable', `the upstream sent wrong bytes for a block of "${block.of?.key}"`);
    });
    const isStored = await this.cache.put(block.name, arrived.content, { isCopy: false, table: arrived.seal(0).table });
    return isStored ? undefined : moveOut(arrived.content);
  }
}

function isSmall({ bytes = maxManifestBytes }: Wanted): boolean {
  return bytes <= MiB / 2;
}

/** The error for a block that is evicted or damaged again before it can be read. */
export function thrashing(): CopysetError {
  return new CopysetError('busy', 'the edge loses blocks before they are read', { details: becauseOf('edge.cache') });
}
