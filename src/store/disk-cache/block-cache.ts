/**
 * The blocks of an edge, within a budget. Each block is one file in the stored form of volumes, so reads verify it in
 * the same way. A volume's segments would not do, because deleting a block from one frees no space.
 *
 * A new block evicts others as eviction-order.ts says, but never pinned ones. Readers need no protection from that: an
 * open file stays readable, and a reader fetches a block again if it is gone.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { eachInSteps, Steps } from '../../base/async/steps.ts';
import { fromUtf8, utf8 } from '../../base/bytes.ts';
import { type Clock, settlesWithin } from '../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import { type BlockMemory, give, holdDuring } from '../../base/memory/block-memory.ts';
import type { Log } from '../../base/observe/log.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import { type BlockName, parseBlockName } from '../../contracts/storage/block-name.ts';
import type { ByteRange } from '../../contracts/storage/byte-range.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { Disk, DiskFile } from '../disk/disk.ts';
import { readWholeFile, replaceFile } from '../disk/disk.ts';
import type { FileRangeOptions } from '../replica/block-store.ts';
import { describeCopy, placeMarker, VerifiedPlaces } from '../replica/cached-copies.ts';
import type { FilePiece, PieceOptions } from '../replica/piece.ts';
import { OpenSegments } from '../volume/file/open-segments.ts';
import {
  type BlockSource,
  loadBlockRange,
  RecentChecksums,
  readBlockRange,
  readWholeBlock,
} from '../volume/read-block.ts';
import {
  chunkRange,
  payloadSpan,
  type SealedBlock,
  sealAt,
  storedBytesOf,
  toStoredForm,
} from '../volume/stored-form.ts';
import { EvictionOrder, shareOfCopies } from './eviction-order.ts';

export type BlockCacheOptions = {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly budgetBytes: number;
  readonly maxBlocks?: number;
  readonly memory: BlockMemory;
  /** How long verified data is sent without another check. */
  readonly verifiedForMs: number;
  readonly log: Log;
};

/** `path` has the size of the payload, so a start lists the directories without reading any file. */
type CachedBlock = { readonly path: string; readonly bytes: number; readonly isCopy: boolean };
/** `table` has the checksums of the chunks, if they are already known. */
type PutOptions = Pick<CachedBlock, 'isCopy'> & { readonly table?: Uint8Array | undefined };
type BlockNames = Pick<ReadonlySet<BlockName>, 'has'> & { keys(): Iterable<BlockName> };
type Blocks = Pick<EvictionOrder<CachedBlock>, 'get' | 'set' | 'delete'>;

const volumeId = '0000000000000000' as VolumeId;
const classId = 1;
const orderPath = 'order';
/** A reader waits this long for its block to be stored, and then gets it from memory. */
const storeTimeoutMs = 15_000;
const maxOpenFiles = 256;
/** Each block takes about 400 bytes of the heap, so a large budget must not fill up with tiny blocks. */
export const maxCachedBlocks = 4_000_000;
const namesPerPiece = 10_000;
const maxRemovalsAtOnce = 1_000;
const diskBlockBytes = 4096;
const folders = Array.from({ length: 256 }, (_, at) => at.toString(16).padStart(2, '0'));

/** Returns the disk space that a block of this size takes. */
export function spaceFor(bytes: number): number {
  return Math.ceil(storedBytesOf(bytes) / diskBlockBytes) * diskBlockBytes;
}

export class BlockCache {
  /** The space of all blocks, including those that are being written. */
  usedBytes = 0;
  evictedBytes = 0;
  /** Why the last block could not be stored. */
  failure: CopysetError | undefined;
  /** It is called when a pinned block turns out to be damaged. */
  onLoss: () => void = () => undefined;
  /** It is called when a block has been stored or removed. */
  onChange: (name: BlockName) => void = () => undefined;
  readonly #options: BlockCacheOptions;
  readonly #verified: VerifiedPlaces;
  /** The blocks that are not pinned, with the most recently used one last. */
  readonly #evictable = new EvictionOrder<CachedBlock>();
  readonly #kept = new Map<BlockName, CachedBlock>();
  readonly #files: OpenSegments<string>;
  readonly #checksums = new RecentChecksums();
  /** The removals that are running, by path. */
  readonly #removing = new Map<string, Promise<void>>();
  /** A block can arrive from the site and from another member at once, and must be written and counted once. */
  readonly #storing = new Map<BlockName, Promise<boolean>>();
  #pinned: BlockNames = new Set();
  #isOrderSaved = true;
  /** Whether a write is overdue, and no write has ended since. */
  #isHung = false;

  private constructor(options: BlockCacheOptions) {
    this.#options = options;
    this.#verified = new VerifiedPlaces({ clock: options.clock, lifetimeMs: options.verifiedForMs });
    this.#files = new OpenSegments(options.disk, maxOpenFiles, (path) => path);
  }

  /** Evicts nothing, so that the caller can first say what is pinned. */
  static async open(options: BlockCacheOptions): Promise<BlockCache> {
    const { disk } = options;
    const cache = new BlockCache(options);
    await disk.makeDirectory('');
    const found = new Map<string, [BlockName, CachedBlock]>();
    for (const folder of (await disk.list('')).filter((each) => folders.includes(each))) {
      for (const file of await disk.list(folder)) {
        const [, text = '', bytes] = /^(\w+)-(\d+)$/.exec(file) ?? [];
        const [name, path] = [parseBlockName(text), `${folder}/${file}`];
        if (name === undefined) await disk.remove(path);
        else found.set(name, [name, { path, bytes: Number(bytes), isCopy: false }]);
      }
    }
    // The blocks that the list lacks were stored after it was written.
    const order = (fromUtf8((await readWholeFile(disk, orderPath)) ?? new Uint8Array()) ?? '').matchAll(/\w+/g);
    const add = (name: string) => {
      const entry = found.get(name);
      if (entry === undefined) return;
      found.delete(name);
      cache.#evictable.set(...entry);
      cache.usedBytes += spaceFor(entry[1].bytes);
    };
    await eachInSteps(options.clock, order, ([name]) => add(name));
    await eachInSteps(options.clock, found.keys(), add);
    return cache;
  }

  get budgetBytes(): number {
    return this.#options.budgetBytes;
  }

  has(name: BlockName): boolean {
    return this.#find(name) !== undefined;
  }

  /** Returns the size of the block, or undefined if it is missing. */
  sizeOf(name: BlockName): number | undefined {
    return this.#find(name)?.bytes;
  }

  /** Marks the block as used, and returns whether it is there. */
  touch(name: BlockName): boolean {
    const block = this.#evictable.get(name);
    if (block === undefined) return this.#kept.has(name);
    this.#evictable.set(name, block);
    this.#isOrderSaved = false;
    return true;
  }

  /** Replaces the set of pinned blocks. It may name blocks that arrive later. Calls must not overlap. */
  async pin(names: BlockNames): Promise<void> {
    const { clock } = this.#options;
    this.#pinned = names;
    await eachInSteps(clock, names.keys(), (name) => move(name, this.#evictable, this.#kept));
    await eachInSteps(clock, this.#kept.keys(), (name) => {
      if (!names.has(name)) move(name, this.#kept, this.#evictable);
    });
  }

  /** Decides again which blocks are copies of those that other members own. The order of use stays. */
  async markCopies(isCopy: (name: BlockName) => boolean): Promise<void> {
    for (const blocks of [this.#kept, this.#evictable]) {
      await eachInSteps(this.#options.clock, [...blocks.keys()], (name) => {
        const block = blocks.get(name);
        if (block !== undefined) blocks.set(name, { ...block, isCopy: isCopy(name) });
      });
    }
  }

  /** The bytes of copies that fit without evicting each other, if pins leave `unpinnedBytes` of the budget. */
  spaceForCopies(unpinnedBytes: number): number {
    return Math.max(shareOfCopies * unpinnedBytes, this.budgetBytes - this.usedBytes);
  }

  /** Stores a verified block durably. Resolves with false if there is no space, or if the disk fails or hangs. */
  async put(name: BlockName, bytes: Uint8Array, options: PutOptions = { isCopy: false }): Promise<boolean> {
    if (this.#isHung) return this.has(name);
    const onEnd = () => {
      this.#storing.delete(name);
      this.#isHung = false;
    };
    // The write can outlast this call, after which the caller gives the bytes back.
    const store = () => holdDuring([bytes], () => this.#store(name, bytes, options)).finally(onEnd);
    const storing = this.#storing.getOrInsertComputed(name, store);
    await settlesWithin(storing, storeTimeoutMs, { clock: this.#options.clock });
    if (this.#storing.get(name) !== storing) return storing;
    this.#isHung = true;
    this.failure = new CopysetError('disk.io', `writes to ${this.#options.disk.root} make no progress`);
    return false;
  }

  async #store(name: BlockName, bytes: Uint8Array, { isCopy, table }: PutOptions): Promise<boolean> {
    const space = spaceFor(bytes.byteLength);
    if (this.has(name)) return true;
    this.usedBytes += space;
    const block = { path: `${name.slice(0, 2)}/${name}-${bytes.byteLength}`, bytes: bytes.byteLength, isCopy };
    try {
      if (await this.evictToBudget()) {
        await this.#write(block.path, sealAt(addressOf(name), [bytes], { blockBytes: block.bytes, table }));
        (this.#pinned.has(name) ? this.#kept : this.#evictable).set(name, block);
        this.onChange(name);
        this.failure = undefined;
        return true;
      }
    } catch (error) {
      throwIfBug(error);
      this.failure = toCopysetError(error);
      // Other files may have filled the disk. The next block then takes the place of older ones.
      if (this.failure.code === 'disk.full') await this.#evictDownTo(this.usedBytes - 2 * space);
    }
    this.usedBytes -= space;
    return false;
  }

  /** Evicts blocks until the budget holds. Resolves with false if that is impossible. */
  evictToBudget(): Promise<boolean> {
    return this.#evictDownTo(this.budgetBytes);
  }

  /** Deletes the blocks, or all of them. Pinned blocks stay. */
  async evict(names: Iterable<BlockName> = this.#evictable.keys()): Promise<void> {
    for (const name of [...names]) if (!this.#kept.has(name)) await this.#remove(name);
  }

  /** Forgets the blocks whose files another program has deleted. It lists the directories, and reads no file. */
  async forgetDeleted(): Promise<void> {
    const { disk, clock } = this.#options;
    const known = new Map<string, BlockName[]>();
    const add = (name: BlockName) => known.getOrInsertComputed(name.slice(0, 2), () => []).push(name);
    for (const blocks of [this.#kept, this.#evictable]) await eachInSteps(clock, [...blocks.keys()], add);
    for (const [folder, names] of known) {
      const files = await disk.list(folder).catch((error: unknown) => {
        if (isCopysetError(error, 'disk.not_found')) return [];
        throw error;
      });
      const paths = new Set(files.map((file) => `${folder}/${file}`));
      for (const name of names) if (!paths.has(this.#pathOf(name))) await this.#remove(name);
    }
  }

  /**
   * Resolves with verified bytes, which the caller gives back, or with undefined if the block is missing or has turned
   * out to be damaged.
   */
  read(name: BlockName, range: ByteRange | undefined, { signal }: CallOptions): Promise<Uint8Array | undefined> {
    const address = addressOf(name);
    return this.#withFile(name, { signal }, async () => {
      if (range === undefined) return await readWholeBlock(this.#source, address, { signal });
      const mark = placeMarker(this.#verified, this.#source, address);
      const options = { signal, payloadBytes: range.of, checksums: this.#checksums };
      const bytes = await readBlockRange(this.#source, address, range, options);
      mark(range);
      return bytes;
    });
  }

  /** Works like `read`, but trusts a recent verification as `sendfile` does. The other member checks what it uses. */
  async readForMember(name: BlockName, range: ByteRange, options: CallOptions): Promise<Uint8Array | undefined> {
    const address = addressOf(name);
    const placeNow = () => this.#source.pageCache?.placeOf(address);
    const place = placeNow();
    if (place !== undefined && this.#verified.covers(volumeId + place, chunkRange(range))) {
      const bytes = await this.#withFile(name, options, () => this.#source.read(address, payloadSpan(range), options));
      // The place changes if pages had to come from the disk again, and those are not verified.
      if (bytes === undefined || placeNow() === place) return bytes;
      give(bytes);
    }
    return await this.read(name, range, options);
  }

  /** Opens the block's file, and loads the range into the page cache. If this resolves with undefined, call `read`. */
  loadFileRange(
    name: BlockName,
    range: ByteRange,
    options: CallOptions & PieceOptions,
  ): Promise<FilePiece | undefined> {
    return this.#withFile(name, options, async () => {
      const cached = this.fileRange(name, range, options);
      if (cached !== undefined || !(await loadBlockRange(this.#source, addressOf(name), range, options))) return cached;
      return this.fileRange(name, range, options);
    });
  }

  /** See `BlockStore.fileRange`. */
  fileRange(name: BlockName, range: ByteRange, options: FileRangeOptions = {}): FilePiece | undefined {
    const { clock } = this.#options;
    const verified = this.#verified;
    const block = this.#find(name);
    const onBadCopy = (_id: VolumeId, _address: BlockAddress, error: CopysetError) => {
      if (this.#find(name) === block) void this.#discard(name, error);
    };
    return describeCopy({ clock, verified, onBadCopy }, [this.#source], { address: addressOf(name), range }, options);
  }

  /** Stores the order of use, so that the next start evicts the same blocks first. */
  async saveOrder(): Promise<void> {
    if (this.#isOrderSaved) return;
    this.#isOrderSaved = true;
    const steps = new Steps(this.#options.clock);
    const names = [...this.#evictable.keys()];
    const pieces: Uint8Array[] = [];
    for (let at = 0; at < names.length; at += namesPerPiece) {
      pieces.push(utf8(`${names.slice(at, at + namesPerPiece).join('\n')}\n`));
      if (steps.isPauseDue()) await steps.pause();
    }
    await replaceFile(this.#options.disk, orderPath, pieces);
  }

  async close(): Promise<void> {
    await this.saveOrder().catch(throwIfBug);
    await Promise.all([...this.#removing.values(), this.#files.close()]);
  }

  readonly #source: BlockSource = {
    id: volumeId,
    read: async ({ name }, range, options) => {
      const { path = 'evicted', bytes = 0 } = this.#find(name) ?? {};
      const { from, to } = range ?? { from: 0, to: storedBytesOf(bytes) };
      const into = this.#options.memory.take(to - from);
      try {
        return into.subarray(0, await this.#files.use(path, (file) => file.read(into, from, options), options));
      } catch (error) {
        give(into);
        throw error;
      }
    },
    pageCache: {
      load: async ({ name }, { from, to }, options) => {
        const load = async (file: DiskFile) => (await file.load?.(from, to - from, options)) === true;
        return this.has(name) && (await this.#files.use(this.#pathOf(name), load, options));
      },
      placeOf: ({ name }) => {
        const change = this.#files.changeOf(this.#pathOf(name));
        return change === undefined ? undefined : `${name}:${change}`;
      },
      fileRange: ({ name }, { from, to }) => this.#files.fileRange(this.#pathOf(name), from, to - from),
      readNow: ({ name }, from, into) => this.#files.readNow(this.#pathOf(name), into, from),
    },
  };

  /** Keeps the block's file open during `read`, and discards a block that cannot be read. */
  async #withFile<T>(name: BlockName, options: CallOptions, read: () => Promise<T>): Promise<T | undefined> {
    const block = this.#find(name);
    if (block === undefined) return undefined;
    try {
      return await this.#files.use(block.path, read, options);
    } catch (error) {
      if (!isCopysetError(error, 'block.damaged', 'block.missing', 'disk.not_found', 'disk.io')) throw error;
      if (this.#find(name) === block) await this.#discard(name, error);
      return undefined;
    }
  }

  #find(name: BlockName): CachedBlock | undefined {
    return this.#kept.get(name) ?? this.#evictable.get(name);
  }

  #pathOf(name: BlockName): string {
    return this.#find(name)?.path ?? '';
  }

  async #write(path: string, block: SealedBlock): Promise<void> {
    const { disk } = this.#options;
    await disk.makeDirectory(path.slice(0, 2));
    try {
      await replaceFile(disk, path, toStoredForm(block, volumeId));
    } catch (error) {
      await disk.remove(`${path}.new`).catch(throwIfBug);
      throw error;
    }
  }

  /** Waits for all running removals, because their space counts as free, and one may be for the block to come. */
  async #evictDownTo(maxBytes: number): Promise<boolean> {
    const { maxBlocks = maxCachedBlocks } = this.#options;
    while (this.usedBytes > maxBytes || this.#kept.size + this.#evictable.size >= maxBlocks) {
      const name = this.#evictable.next();
      if (name === undefined) break;
      this.evictedBytes += this.sizeOf(name) ?? 0;
      void this.#remove(name);
      if (this.#removing.size >= maxRemovalsAtOnce) await Promise.all(this.#removing.values());
    }
    const hasSpace = this.usedBytes <= maxBytes;
    await Promise.all(this.#removing.values());
    return hasSpace;
  }

  async #discard(name: BlockName, error: CopysetError): Promise<void> {
    this.#options.log.warn('A cached block cannot be read. It will be fetched again.', { block: name, error });
    await this.#remove(name);
    if (this.#pinned.has(name)) this.onLoss();
  }

  /** Never rejects. A file that cannot be removed is found again by the next start. */
  async #remove(name: BlockName): Promise<void> {
    const block = this.#find(name);
    if (block === undefined) return;
    const { path, bytes } = block;
    for (const blocks of [this.#kept, this.#evictable]) blocks.delete(name);
    this.usedBytes -= spaceFor(bytes);
    this.onChange(name);
    this.#files.drop(path);
    const removal = this.#options.disk.remove(path).catch((error: unknown) => {
      this.failure = toCopysetError(error);
    });
    this.#removing.set(path, removal);
    await removal;
    this.#removing.delete(path);
  }
}

function addressOf(name: BlockName): BlockAddress {
  return { name, classId, fragment: 0 };
}

function move(name: BlockName, from: Blocks, to: Blocks): void {
  const block = from.get(name);
  if (block === undefined) return;
  from.delete(name);
  to.set(name, block);
}
