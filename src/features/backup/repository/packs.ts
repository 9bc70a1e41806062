/** The blocks of a repository: finds them in their packs, reads them, and writes new packs. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { InFlight, mapBounded } from '../../../base/async/promises.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { BlockMemory, give } from '../../../base/block-memory.ts';
import type { BlockName } from '../../../base/block-name.ts';
import { BoundedMap } from '../../../base/bounded-map.ts';
import { emptyBytes, fromUtf8, totalBytes, utf8 } from '../../../base/bytes.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { KiB, MiB } from '../../../base/units.ts';
import type { FileRange, ListedFile, RepositoryFiles } from '../repository-files.ts';
import type { BlockIndex, Location, Pack } from './block-index.ts';
import type { Documents } from './documents.ts';
import { openBlock, PackBuilder, type PackFile, readIndex } from './pack.ts';
import type { FileKey, Keys } from './seal.ts';

export type PackParts = {
  readonly files: RepositoryFiles;
  readonly keys: Keys;
  readonly documents: Documents;
  readonly index: BlockIndex;
  /** Returns a name for a new file. */
  readonly newId: () => string;
  readonly packBytes: number;
  readonly pause: (options: CallOptions) => Promise<void>;
};

const maxBlocksPerPack = 8_192;
const uploadsAtOnce = 3;
const indexReadsAtOnce = 16;
/** Small blocks are read in pieces of this size, because their neighbors are usually needed next. */
const windowBytes = MiB;
const maxSmallBytes = 128 * KiB;
const maxWindows = 32;

export class Packs {
  /** The packs that are damaged or about to be deleted. They can be read, but no new snapshot may rely on them. */
  retired: ReadonlySet<string> = new Set();
  /** The files whose index cannot be read at either end. */
  unreadable: readonly string[] = [];
  /** The files of which the repository has answered a read with an error. That may pass, so they are never given up. */
  readonly failing = new Set<string>();
  readonly #parts: PackParts;
  readonly #readable = new Set<string>();
  #retiredDocuments: readonly string[] = [];

  constructor(parts: PackParts) {
    this.#parts = parts;
  }

  /** Brings the index up to date with the repository. With `isQuick`, the index is not verified. */
  async refresh({ isQuick = false, ...options }: CallOptions & { readonly isQuick?: boolean }): Promise<void> {
    const { files, index, pause } = this.#parts;
    await index.clearIfDamaged(() => pause(options), { isQuick });
    // The retired packs are read first, because their list is deleted after them.
    await this.#readRetired(options);
    const known = new Map(index.packs.map(({ id, bytes }) => [id, bytes]));
    const added: ListedFile[] = [];
    for await (const file of files.list('packs', options)) {
      if (known.get(file.name) === file.bytes) known.delete(file.name);
      else if (/^[0-9a-f]{32}$/.test(file.name)) added.push(file);
    }
    for (const id of known.keys()) {
      index.forget(id);
      await pause(options);
    }
    this.#readable.clear();
    const unreadable: string[] = [];
    await mapBounded(added, indexReadsAtOnce, async ({ name, bytes }) => {
      const file = this.file(name, bytes);
      const found = (await readIndex(file, 'first', options)) ?? (await readIndex(file, 'last', options));
      if (found === undefined) return void unreadable.push(name);
      // A pack that was cut off still has its first blocks.
      const entries = found.entries.filter((entry) => found.start + entry.at + entry.bytes <= bytes);
      await index.add(name, bytes, { start: found.start, entries }, () => pause(options));
    });
    this.unreadable = unreadable;
  }

  async #readRetired(options: CallOptions): Promise<void> {
    const { documents } = this.#parts;
    const names = [...(await documents.list('retired', options)).keys()];
    const lists = await Promise.all(names.map((name) => documents.read(name, options)));
    this.retired = new Set(lists.flatMap(({ content = emptyBytes }) => fromUtf8(content)?.match(/\S+/g) ?? []));
    this.#retiredDocuments = names;
  }

  /** Makes these the retired packs. The list must include those that are retired now and still exist. */
  async setRetired(ids: ReadonlySet<string>, options: CallOptions): Promise<void> {
    const { documents, newId } = this.#parts;
    const names = ids.size === 0 ? [] : [`retired/${newId()}`];
    for (const name of names) await documents.write(name, utf8([...ids].join('\n')), options);
    const outdated = this.#retiredDocuments;
    this.retired = ids;
    this.#retiredDocuments = names;
    for (const name of outdated) await documents.delete(name, options);
  }

  /**
   * Returns the names of the packs that a new snapshot can rely on according to the index, but that the repository
   * lacks.
   */
  async findVanished(options: CallOptions): Promise<string[]> {
    const { files, index } = this.#parts;
    const expected = new Set(index.packs.map(({ id }) => id)).difference(this.retired);
    for await (const { name } of files.list('packs', options)) expected.delete(name);
    return [...expected].map((id) => `packs/${id}`);
  }

  /** Returns a text that changes whenever a pack appears, disappears or changes its size. */
  digest(): string {
    return digestOf(this.#parts.index.packs);
  }

  /** Whether the packs that had this digest are known to be unchanged. An interrupted job may have added others. */
  stillHas(digest: string | undefined): boolean {
    return digest !== undefined && digest === digestOf(this.#parts.index.packs.slice(0, Number.parseInt(digest, 10)));
  }

  /** Whether a new snapshot can rely on the block. */
  has(name: BlockName): boolean {
    return this.#parts.index.find(name).some(({ pack }) => !this.retired.has(pack.id));
  }

  file(id: string, bytes: number): PackFile {
    const read: PackFile['read'] = (from, to, options) => this.#read(id, { from, to }, options);
    return { key: this.#parts.keys.of(`packs/${id}`), bytes, read };
  }

  /**
   * A bad sector or a lost block of HDFS costs only its own bytes. Rejects if the repository fails for other packs,
   * too.
   */
  async #read(id: string, range: FileRange, options: CallOptions): Promise<Uint8Array> {
    const { files } = this.#parts;
    try {
      const bytes = await files.get(`packs/${id}`, range, options);
      if (bytes !== undefined && !this.failing.has(id)) this.#readable.add(id);
      return bytes ?? emptyBytes;
    } catch (error) {
      if (!isCopysetError(error, 'disk.io')) throw error;
      this.failing.add(id);
      this.#readable.delete(id);
      const [other] = this.#readable;
      if (other !== undefined) await files.get(`packs/${other}`, { from: 0, to: 1 }, options);
      return emptyBytes;
    }
  }

  reader(options: CallOptions): BlockReader {
    return new BlockReader(this, this.#parts.index, options);
  }

  writer(options: CallOptions): PackWriter {
    return new PackWriter(this.#parts, options);
  }
}

/** The ids are random, so their sum is as good as a hash, and needs no sorting. */
function digestOf(packs: readonly Pack[]): string {
  const sum = packs.reduce(
    (total, { id, bytes }) => (total + Number.parseInt(id.slice(0, 12), 16) + bytes) % 2 ** 48,
    0,
  );
  return `${packs.length} ${sum}`;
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

  /** Resolves with undefined if no pack has an intact copy. Rejects if the whole repository fails. */
  async read(name: BlockName): Promise<Uint8Array | undefined> {
    for (const location of this.#index.find(name)) {
      const block = await this.readAt(location);
      if (block !== undefined) return block;
    }
    return undefined;
  }

  /** Resolves with undefined if this copy is damaged. */
  readAt(location: Location): Promise<Uint8Array | undefined> {
    return location.bytes > maxSmallBytes ? this.#readAlone(location) : this.#readInWindow(location);
  }

  async #readAlone(location: Location): Promise<Uint8Array | undefined> {
    const { pack, at, bytes } = location;
    const { key, read } = this.#packs.file(pack.id, pack.bytes);
    return openBlock(key, location, await read(pack.start + at, pack.start + at + bytes, this.#options), true);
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
  readonly #parts: PackParts;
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

  constructor(parts: PackParts, options: CallOptions) {
    this.#parts = parts;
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
    const isFull = builder.bytes >= this.#parts.packBytes || builder.entries.length === maxBlocksPerPack;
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
    const id = this.#parts.newId();
    this.#open = { id, builder: new PackBuilder(this.#parts.keys.of(`packs/${id}`)) };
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
      await this.#parts.files.put(`packs/${id}`, pieces, this.#options);
      await this.#parts.index.add(id, totalBytes(pieces), index, () => this.#parts.pause(this.#options));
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
