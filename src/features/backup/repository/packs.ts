/** The blocks of a repository: finds them in their packs, reads them, and writes new packs. */
import { isDeepStrictEqual } from 'node:util';
import type { CallOptions } from '../../../base/async/abort.ts';
import { InFlight, mapBounded } from '../../../base/async/promises.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { emptyBytes, totalBytes } from '../../../base/bytes.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { BlockMemory, give } from '../../../base/memory/block-memory.ts';
import { KiB, MiB } from '../../../base/units.ts';
import type { BlockName } from '../../../contracts/storage/block-name.ts';
import { formerPackFile, formerPackOf } from '../../../store/migrations/backups.ts';
import type { FileRange, GetOptions, RepositoryFiles } from '../repository-files.ts';
import type { BlockIndex, Location, Pack } from './block-index.ts';
import { openBlock, PackBuilder, type PackFile, type PackIndex, readIndex } from './pack.ts';
import type { RetiredLists } from './retired-lists.ts';
import type { FileKey, Keys } from './seal.ts';

export type PackDependencies = {
  readonly files: RepositoryFiles;
  readonly keys: Keys;
  readonly retired: RetiredLists;
  readonly index: BlockIndex;
  /** Returns a name for a new file. */
  readonly newId: () => string;
  readonly packBytes: number;
  readonly pause: (options: CallOptions) => Promise<void>;
};

type ListedPack = Pick<Pack, 'id' | 'bytes'>;

const maxBlocksPerPack = 8_192;
const uploadsAtOnce = 3;
const indexReadsAtOnce = 16;
/** Small blocks are read in pieces of this size, because their neighbors are usually needed next. */
const windowBytes = MiB;
const maxSmallBytes = 128 * KiB;
const maxWindows = 32;

/** The packs are spread over 256 folders, because HDFS by default allows about a million files in one. */
function packFile(id: string): string {
  return `packs/${id.slice(0, 2)}/${id}`;
}

/** Returns the id of the pack, or undefined if the file is none. */
export function packOf(file: string): string | undefined {
  return /^packs\/([0-9a-f]{2})\/(\1[0-9a-f]{30})$/.exec(file)?.[2] ?? formerPackOf(file);
}

export class Packs {
  /** The sizes of the packs whose index cannot be read at either end, by their ids. */
  readonly unreadable = new Map<string, number>();
  /** The files of which the repository has answered a read with an error. That may pass, so they are never given up. */
  readonly failing = new Set<string>();
  readonly #deps: PackDependencies;
  readonly #readable = new Set<string>();
  /** The listed packs that an earlier release has written. */
  readonly #former = new Set<string>();

  constructor(deps: PackDependencies) {
    this.#deps = deps;
  }

  /**
   * Reads the retired lists, and then brings the index up to date with the repository. With `isQuick`, the index is not
   * verified. Resolves with true if a pack has appeared, disappeared or been retired.
   */
  async refresh({ isQuick = false, ...options }: CallOptions & { readonly isQuick?: boolean }): Promise<boolean> {
    const { index, retired, pause } = this.#deps;
    await index.clearIfDamaged(() => pause(options), { isQuick });
    const summarize = () => ({ indexed: index.packs.length, usable: digestOf(this.usable()) });
    const before = summarize();
    await retired.read(options);
    const known = new Map(index.packs.map(({ id, bytes }) => [id, bytes]));
    const added: ListedPack[] = [];
    for await (const pack of this.#list(options)) {
      if (known.get(pack.id) === pack.bytes) known.delete(pack.id);
      else added.push(pack);
    }
    for (const id of known.keys()) {
      index.forget(id);
      await pause(options);
    }
    this.#readable.clear();
    this.unreadable.clear();
    await mapBounded(added, indexReadsAtOnce, async ({ id, bytes }) => {
      const found = await this.readIndex(id, bytes, options);
      if (found === undefined) return void this.unreadable.set(id, bytes);
      // A pack that was cut off still has its first blocks.
      const entries = found.entries.filter((entry) => found.start + entry.at + entry.bytes <= bytes);
      await index.add(id, bytes, { start: found.start, entries }, () => pause(options));
    });
    return known.size > 0 || !isDeepStrictEqual(before, summarize());
  }

  async *#list(options: CallOptions): AsyncGenerator<ListedPack> {
    for await (const { name, bytes } of this.#deps.files.list('packs', options)) {
      const id = packOf(`packs/${name}`);
      if (id === undefined) continue;
      if (`packs/${name}` === formerPackFile(id)) this.#former.add(id);
      yield { id, bytes };
    }
  }

  /** Returns the name of the pack's file. Call `refresh` first, because the local index does not say where it is. */
  nameOf(id: string): string {
    return this.#former.has(id) ? formerPackFile(id) : packFile(id);
  }

  /** Reads the pack's own index. Resolves with undefined if it is damaged at both ends. */
  async readIndex(id: string, bytes: number, options: CallOptions): Promise<PackIndex | undefined> {
    const file = this.file(id, bytes);
    return (await readIndex(file, 'first', options)) ?? (await readIndex(file, 'last', options));
  }

  /** Returns the sizes of all known packs by their ids. */
  sizes(): Map<string, number> {
    return new Map([...this.#deps.index.packs.map(({ id, bytes }) => [id, bytes] as const), ...this.unreadable]);
  }

  /** Call this after deleting a pack. */
  forget(id: string): void {
    this.#deps.index.forget(id);
    this.unreadable.delete(id);
  }

  /** Returns the packs on which a new snapshot can rely, in the order of the index. */
  usable(): Pack[] {
    const { index, retired } = this.#deps;
    return index.packs.filter(({ id }) => !retired.has(id));
  }

  /** Returns those of the packs that the repository lacks. */
  async findMissing(ids: readonly string[], options: CallOptions): Promise<string[]> {
    const missing = new Set(ids);
    for await (const { id } of this.#list(options)) missing.delete(id);
    return [...missing];
  }

  /** Returns a text that changes whenever a usable pack appears, disappears, changes its size or is retired. */
  digest(): string {
    return formatDigest(digestOf(this.usable()));
  }

  /** Whether the packs that had this digest are known to be unchanged. Another job may have added others. */
  stillHas(stored: string | undefined): boolean {
    if (stored === undefined) return false;
    const digest = parseDigest(stored);
    return isDeepStrictEqual(digest, digestOf(this.usable().slice(0, digest.count)));
  }

  /** Whether a new snapshot can rely on the block. */
  has(name: BlockName): boolean {
    const { index, retired } = this.#deps;
    return index.find(name).some(({ pack }) => !retired.has(pack.id));
  }

  file(id: string, bytes: number): PackFile {
    const read: PackFile['read'] = (from, to, options) => this.#read(id, { from, to }, options);
    return { key: this.#deps.keys.of(this.nameOf(id)), bytes, read };
  }

  /**
   * A bad sector or a lost block of HDFS costs only its own bytes. Rejects if the repository fails for other packs,
   * too.
   */
  async #read(id: string, range: FileRange, options: GetOptions): Promise<Uint8Array> {
    const { files } = this.#deps;
    try {
      const bytes = await files.get(this.nameOf(id), range, options);
      if (bytes !== undefined && !this.failing.has(id)) this.#readable.add(id);
      return bytes ?? emptyBytes;
    } catch (error) {
      if (!isCopysetError(error, 'disk.io')) throw error;
      this.failing.add(id);
      this.#readable.delete(id);
      const [other] = this.#readable;
      if (other !== undefined) await files.get(this.nameOf(other), { from: 0, to: 1 }, { signal: options.signal });
      return emptyBytes;
    }
  }

  reader(options: CallOptions): BlockReader {
    return new BlockReader(this, this.#deps.index, options);
  }

  writer(options: CallOptions): PackWriter {
    return new PackWriter(this.#deps, options);
  }
}

type PackDigest = { readonly count: number; readonly sum: number };

/** The ids are random, so their sum is as good as a hash, and needs no sorting. */
function digestOf(packs: readonly Pack[]): PackDigest {
  const sum = packs.reduce(
    (total, { id, bytes }) => (total + Number.parseInt(id.slice(0, 12), 16) + bytes) % 2 ** 48,
    0,
  );
  return { count: packs.length, sum };
}

/** The record of a repository stores a digest as this text. */
function formatDigest({ count, sum }: PackDigest): string {
  return `${count} ${sum}`;
}

/** Any other text gives a digest that no packs have. */
function parseDigest(stored: string): PackDigest {
  const [count = Number.NaN, sum = Number.NaN] = stored.split(' ').map(Number);
  return { count, sum };
}

export class BlockReader {
  readonly #packs: Packs;
  readonly #index: BlockIndex;
  readonly #options: CallOptions;
  /** The windows that were read last, with the oldest first. */
  readonly #windows = new BoundedMap<string, { readonly key: FileKey; readonly bytes: Promise<Uint8Array> }>(
    maxWindows,
  );

  constructor(packs: Packs, index: BlockIndex, options: CallOptions) {
    this.#packs = packs;
    this.#index = index;
    this.#options = options;
  }

  /**
   * Resolves with undefined if no pack has an intact copy. Rejects if the whole repository fails. A large block may be
   * read into `memory`, and the caller then gives it back.
   */
  async read(name: BlockName, memory?: GetOptions['memory']): Promise<Uint8Array | undefined> {
    for (const location of this.#index.find(name)) {
      const block = await this.readAt(location, memory);
      if (block !== undefined) return block;
    }
    return undefined;
  }

  /** Resolves with undefined if this copy is damaged. */
  readAt(location: Location, memory?: GetOptions['memory']): Promise<Uint8Array | undefined> {
    return location.bytes > maxSmallBytes ? this.#readAlone(location, memory) : this.#readInWindow(location);
  }

  async #readAlone(location: Location, memory: GetOptions['memory']): Promise<Uint8Array | undefined> {
    const { pack, at, bytes } = location;
    const { key, read } = this.#packs.file(pack.id, pack.bytes);
    const sealed = await read(pack.start + at, pack.start + at + bytes, { ...this.#options, memory });
    const block = openBlock(key, location, sealed, true);
    if (block === undefined) give(sealed);
    return block;
  }

  /** Windows overlap, so that each small block is completely in one. */
  async #readInWindow(location: Location): Promise<Uint8Array | undefined> {
    const { pack, at, bytes } = location;
    const offset = at % windowBytes;
    const from = pack.start + at - offset;
    const name = `${pack.id} ${from}`;
    let window = this.#windows.get(name);
    if (window === undefined) {
      const { key, read } = this.#packs.file(pack.id, pack.bytes);
      window = { key, bytes: read(from, from + windowBytes + maxSmallBytes, this.#options) };
      this.#windows.set(name, window);
    }
    return openBlock(window.key, location, (await window.bytes).subarray(offset, offset + bytes));
  }
}

/** Collects blocks into packs. A block is durable when `flush` has resolved. */
export class PackWriter {
  writtenBytes = 0;
  readonly #deps: PackDependencies;
  readonly #options: CallOptions;
  readonly #slots = new Semaphore('uploads of packs', uploadsAtOnce, Number.POSITIVE_INFINITY);
  readonly #uploads = new InFlight();
  readonly #buffers = new BlockMemory({ budgetBytes: 48 * MiB });
  /** The blocks that were added and are not in the index yet. */
  readonly #unwritten = new Set<BlockName>();
  #open: { readonly id: string; readonly builder: PackBuilder } | undefined;
  #failure: { readonly error: unknown } | undefined;
  /** Resolves when the last full pack has begun its upload. */
  #waiting: Promise<unknown> | undefined;

  constructor(deps: PackDependencies, options: CallOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  isWriting(name: BlockName): boolean {
    return this.#unwritten.has(name);
  }

  /** Waits while too many packs are being uploaded. The caller may reuse the bytes afterwards. */
  async add(name: BlockName, block: Uint8Array): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure.error;
    if (this.isWriting(name)) return;
    this.#unwritten.add(name);
    const { builder } = this.#open ?? this.#begin();
    builder.add(name, block, block.byteLength > maxSmallBytes ? this.#buffers.take(block.byteLength) : undefined);
    const isFull = builder.bytes >= this.#deps.packBytes || builder.entries.length === maxBlocksPerPack;
    if (isFull) await this.#upload();
    // Otherwise the other callers would go on filling packs while one of them waits.
    else if (this.#waiting !== undefined) await this.#waiting;
  }

  async flush(): Promise<void> {
    await this.#upload();
    await this.settled();
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  /** Resolves when no upload is running. */
  settled(): Promise<void> {
    return this.#uploads.settled();
  }

  #begin() {
    const id = this.#deps.newId();
    this.#open = { id, builder: new PackBuilder(this.#deps.keys.of(packFile(id))) };
    return this.#open;
  }

  /** Resolves when the upload has begun. */
  async #upload(): Promise<void> {
    if (this.#open === undefined) return;
    const { id, builder } = this.#open;
    this.#open = undefined;
    const permit = this.#slots.acquire(1, this.#options);
    this.#waiting = permit;
    const upload = async () => {
      using _ = await permit;
      const { pieces, index } = builder.finish();
      await this.#deps.files.put(packFile(id), pieces, this.#options);
      await this.#deps.index.add(id, totalBytes(pieces), index, () => this.#deps.pause(this.#options));
      this.writtenBytes += totalBytes(pieces);
      for (const piece of pieces) give(piece);
      for (const { name } of index.entries) this.#unwritten.delete(name);
    };
    const recordFailure = (error: unknown) => {
      this.#failure ??= { error };
    };
    void this.#uploads.track(upload().catch(recordFailure));
    await permit;
  }
}
