/** Finds bases among the blocks that the edge or its fleet has cached. base-finder.ts of the sites has the steps. */
import type { CallOptions } from '../../base/async/abort.ts';
import { type Clock, settlesWithin } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import { moveOut } from '../../base/memory/block-memory.ts';
import { type BlockName, hasName } from '../../contracts/storage/block-name.ts';
import type { ByteRange } from '../../contracts/storage/byte-range.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import { bucketOfVersion, type VersionName, type VersionRecord } from '../../store/catalog/records/version.ts';
import type { BlockCache } from '../../store/disk-cache/block-cache.ts';
import type { Kv } from '../../store/kv/kv.ts';
import { type ManifestNodes, walkContent } from '../../store/object/content/manifest.ts';
import type { BlockLocation } from '../../store/replica/block-store.ts';
import { BaseFinder, minBlockBytes } from '../sites/blocks/bases/base-finder.ts';
import { Candidates, candidateDecoder } from '../sites/blocks/bases/candidates.ts';
import type { Receiver } from '../sites/blocks/bases/receiver.ts';
import type { Base } from '../sites/blocks/differences/base.ts';
import type { Downloader } from '../sites/blocks/download.ts';
import { idOf } from '../sites/protocol/core/merge.ts';
import type { WantedBlock } from '../sites/protocol/messages.ts';
import type { Fleet } from './fleet/fleet.ts';
import type { SyncAnswer, VersionEntry } from './site/messages.ts';
import type { View } from './view.ts';

/** The signal ends all searches. */
export type EdgeBasesOptions = CallOptions & {
  readonly kv: Kv;
  readonly view: View;
  readonly cache: BlockCache;
  readonly downloader: Downloader;
  readonly fleet: Fleet | undefined;
  readonly nodes: ManifestNodes;
  readonly clock: Clock;
};

const maxBuckets = 64;
const viewWaitMs = 2_000;
const maxRememberedWaits = 1_024;

export class EdgeBases {
  readonly #options: EdgeBasesOptions;
  readonly #buckets = new BoundedMap<BucketId, { candidates: Candidates; finder: BaseFinder }>(maxBuckets);
  /** The blocks of a version wait for the view only once. */
  readonly #waits = new BoundedMap<string, Promise<unknown>>(maxRememberedWaits);
  /** The site decides this, so nothing is searched before its first answer. */
  #maySearch = false;

  constructor(options: EdgeBasesOptions) {
    this.#options = options;
  }

  noteAnswer({ forbidsBases }: SyncAnswer): void {
    this.#maySearch = forbidsBases !== true;
  }

  /** Takes the versions that the view has just stored. */
  noteVersions(entries: readonly VersionEntry[]): void {
    for (const { key, value } of entries)
      if (value !== undefined) this.#buckets.get(bucketOfVersion(key))?.candidates.note(candidateDecoder.decode(value));
  }

  /** Returns the block's base, if there is one. Rejects only if the site is unreachable, or if the edge is stopping. */
  async find({ name, bytes = 0, of }: Pick<WantedBlock, 'name' | 'bytes' | 'of'>): Promise<Base | undefined> {
    if (!this.#maySearch || of === undefined || bytes < minBlockBytes) return undefined;
    if (!this.#options.downloader.wantsDifferences) return undefined;
    const { candidates, finder } = this.#buckets.getOrInsertComputed(of.bucket, () => this.#openBucket(of.bucket));
    const version = await this.#awaitVersion(candidates, of).catch(throwIfBug);
    return version ? await finder.find(version, { ref: { name, bytes }, at: of.at }) : undefined;
  }

  /** A read plan or another member can name a version before this edge's view has it. */
  async #awaitVersion(candidates: Candidates, name: VersionName & { readonly bucket: BucketId }) {
    const { view, clock, signal } = this.#options;
    const known = await candidates.read(name, { signal });
    if (known !== undefined) return known;
    const wait = () => settlesWithin(view.catchUp({ bucket: view.nameOf(name.bucket) }), viewWaitMs, { clock, signal });
    await this.#waits.getOrInsertComputed(idOf(name), wait);
    return await candidates.read(name, { signal });
  }

  #openBucket(bucket: BucketId) {
    const { cache, nodes, downloader, clock, signal } = this.#options;
    const placeOf = ({ key, stamp, site }: VersionRecord, at: number) => ({ bucket, key, stamp, site, at });
    const readNode = ({ name }: BlockLocation, call: CallOptions) => nodes.read(name, () => this.#readNode(name, call));
    const receiver: Receiver = {
      placeOf,
      // The walk reads nothing from a block store, because it has `readNode`.
      blocksIn: (version, window, call) =>
        Array.fromAsync(walkContent({ clock }, version, { ...window, ...call, readNode })),
      read: (_, { name, bytes, from, to }, call) => this.#readCached(name, { from, to, of: bytes }, call),
      has: async ({ name, bytes }, call) =>
        cache.has(name) || (await this.#readCached(name, { from: 0, to: 0, of: bytes }, call)) !== undefined,
      downloadEnd: (version, { ref, at }, bytes, call) =>
        downloader.downloadEnd({ ...ref, classId: 0, of: placeOf(version, at) }, bytes, call),
    };
    const candidates = new Candidates(this.#options, bucket);
    return { candidates, finder: new BaseFinder({ candidates, receiver, clock, signal }) };
  }

  /** A node must be verified, because downloads trust the cache of manifests to which it is added. */
  async #readNode(name: BlockName, options: CallOptions): Promise<Uint8Array> {
    const bytes = await this.#readCached(name, undefined, options);
    if (bytes !== undefined && hasName([bytes], name)) return bytes;
    throw new CopysetError('block.missing', `the manifest block ${name} is not cached`);
  }

  /** Nothing is loaded for a base, because two seeders could then wait for each other. */
  async #readCached(name: BlockName, range: ByteRange | undefined, options: CallOptions) {
    const { cache, fleet } = this.#options;
    const bytes = (await cache.read(name, range, options)) ?? (await fleet?.readRange(name, range, options));
    return bytes && moveOut(bytes);
  }
}
