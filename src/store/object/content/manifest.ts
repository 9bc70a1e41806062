/**
 * The block references of an object. A short list is stored in the object's record, and a long list in a manifest, so
 * that no catalog record grows with the object. A manifest is a tree whose nodes are stored and replicated like other
 * blocks. A leaf lists data blocks, and an inner node lists other nodes. See docs/formats/manifest.md.
 *
 * A node has these fields, with integers in little-endian order:
 *
 *    4 bytes  magic "CSM1"
 *    2 bytes  format version
 *    2 bytes  level (1 for a leaf)
 *    4 bytes  number of entries
 *    4 bytes  reserved
 *
 * The entries follow, each with these fields:
 *
 *   33 bytes  block name
 *    8 bytes  number of content bytes that the entry covers
 */
import { present } from '../../../base/assert.ts';
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { Steps } from '../../../base/async/steps.ts';
import { asBuffer } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { type BlockName, blockNameBytes } from '../../../contracts/storage/block-name.ts';
import type { BlockRef } from '../../catalog/codec.ts';
import type { Content } from '../../catalog/records/version.ts';
import type { BlockLocation, BlockStore } from '../../replica/block-store.ts';

const magic = 0x43534d31;
const formatVersion = 1;
const headerBytes = 16;
export const entryBytes = blockNameBytes + 8;

/** With blocks of 8 MiB a leaf covers 32 GiB, and two levels cover 128 TiB. */
export const maxEntries = 4096;

type NewNode = { readonly level: number; readonly entries: readonly BlockRef[] };

export function encodeNode(node: NewNode): Uint8Array {
  const bytes = Buffer.alloc(headerBytes + node.entries.length * entryBytes);
  bytes.writeUInt32BE(magic, 0);
  bytes.writeUInt16LE(formatVersion, 4);
  bytes.writeUInt16LE(node.level, 6);
  bytes.writeUInt32LE(node.entries.length, 8);
  node.entries.forEach((entry, index) => {
    const at = headerBytes + index * entryBytes;
    bytes.write(entry.name, at, blockNameBytes, 'hex');
    bytes.writeUInt32LE(entry.bytes % 2 ** 32, at + blockNameBytes);
    bytes.writeUInt32LE(Math.floor(entry.bytes / 2 ** 32), at + blockNameBytes + 4);
  });
  return new Uint8Array(bytes);
}

export function decodeNode(bytes: Uint8Array): ManifestNode {
  const view = asBuffer(bytes);
  if (bytes.byteLength < headerBytes || view.readUInt32BE(0) !== magic)
    throw new CopysetError('format.damaged', 'this block is not a manifest');
  if (view.readUInt16LE(4) > formatVersion)
    throw new CopysetError('format.unknown_version', `manifest of version ${view.readUInt16LE(4)}`);
  const count = view.readUInt32LE(8);
  if (bytes.byteLength !== headerBytes + count * entryBytes)
    throw new CopysetError('format.damaged', 'a manifest is shorter or longer than its count says');
  return new ManifestNode(bytes);
}

type Window = { readonly from: number; readonly to: number };

const everything: Window = { from: 0, to: Number.MAX_SAFE_INTEGER };

/** A node stays encoded, because decoded entries take five times the memory, and most reads need only a few. */
export class ManifestNode {
  readonly level: number;
  readonly count: number;
  readonly #bytes: Buffer;
  readonly #view: DataView;

  /** The bytes are copied, because they may be a part of a larger buffer. */
  constructor(bytes: Uint8Array) {
    const copy = new Uint8Array(bytes);
    this.#bytes = asBuffer(copy);
    this.#view = new DataView(copy.buffer);
    this.level = this.#view.getUint16(6, true);
    this.count = this.#view.getUint32(8, true);
  }

  /** The size of the node's block. */
  get bytes(): number {
    return this.#bytes.byteLength;
  }

  /** Decodes all entries. */
  get entries(): readonly BlockRef[] {
    return this.within(0, everything, this.count).map(({ ref }) => ref);
  }

  /** Returns the first `limit` entries that overlap the window. `start` is the position of this node in the content. */
  within(start: number, { from, to }: Window, limit: number): PlacedRef[] {
    const found: PlacedRef[] = [];
    for (let index = 0, at = start; index < this.count && at < to && found.length < limit; index++) {
      const nameAt = headerBytes + index * entryBytes;
      const sizeAt = nameAt + blockNameBytes;
      const bytes = this.#view.getUint32(sizeAt, true) + this.#view.getUint32(sizeAt + 4, true) * 2 ** 32;
      if (at + bytes > from)
        found.push({ ref: { name: this.#bytes.toString('hex', nameAt, sizeAt) as BlockName, bytes }, at });
      at += bytes;
    }
    return found;
  }
}

/** Number of content bytes that this node covers. */
function contentBytes(node: NewNode): number {
  return node.entries.reduce((sum, entry) => sum + entry.bytes, 0);
}

/** Stores a manifest block and returns its name. */
type StoreNode = (bytes: Uint8Array) => Promise<BlockRef>;

type ManifestRoot = { readonly root: BlockRef; readonly depth: number };

/** Builds the tree from references as they arrive, with one open node per level. */
export class ManifestBuilder {
  readonly #store: StoreNode;
  readonly #capacity: number;
  readonly #levels: BlockRef[][] = [[]];

  constructor(store: StoreNode, capacity = maxEntries) {
    this.#store = store;
    this.#capacity = capacity;
  }

  /** Returns a promise only if a node has to be stored. */
  add(ref: BlockRef): Promise<void> | undefined {
    return this.#addAt(1, ref);
  }

  /** Closes the open nodes, lowest level first, and returns the root. */
  async finish(): Promise<ManifestRoot> {
    for (let level = 1; ; level++) {
      const entries = this.#levels[level - 1] ?? [];
      const root = await this.#close({ level, entries });
      if (level >= this.#levels.length) return { root, depth: level };
      await this.#addAt(level + 1, root);
    }
  }

  #addAt(level: number, ref: BlockRef): Promise<void> | undefined {
    const entries = this.#levels[level - 1] ?? [];
    if (entries.length === this.#capacity) {
      this.#levels[level - 1] = [ref];
      return this.#close({ level, entries }).then((node) => this.#addAt(level + 1, node));
    }
    entries.push(ref);
    this.#levels[level - 1] = entries;
    return undefined;
  }

  async #close(node: NewNode): Promise<BlockRef> {
    const { name } = await this.#store(encodeNode(node));
    return { name, bytes: contentBytes(node) };
  }
}

/** A data block and the position of its bytes in the content. */
export type PlacedRef = { readonly ref: BlockRef; readonly at: number };

export type WalkOptions = CallOptions & {
  readonly from?: number;
  readonly to?: number;
  /** Called for each manifest block that the walk visits. */
  readonly onManifest?: (ref: ManifestRef) => void;
  /** Reads a manifest node instead of the block store. Callers use this to add a cache. */
  readonly readNode?: ((block: BlockLocation, options: CallOptions) => Promise<ManifestNode>) | undefined;
  /** Set this if `readNode` has a cache. The walk then holds no node while its consumer waits, but reads it again. */
  readonly rereadsNodes?: boolean;
  /** Leaves out most repetitions of blocks and of whole nodes. It is not for the walk of a range. */
  readonly skipsRepeats?: boolean;
};

type ManifestRef = { readonly name: BlockRef['name'] };

/** A walk that has `readNode` needs no block store. */
export type WalkContext = { readonly blocks?: BlockStore; readonly clock: Pick<Clock, 'monotonicMs'> };

/**
 * Yields the block references of the content in order. Manifest nodes outside the range are not read. A few requests
 * can make an object of millions of references, so never collect them. The walk divides its consumer's loop into steps.
 */
export function walkContent(
  context: WalkContext,
  { classId, blocks, manifest }: Content,
  options: WalkOptions = {},
): Iterable<PlacedRef> | AsyncIterable<PlacedRef> {
  const { from = everything.from, to = everything.to } = options;
  if (manifest !== undefined) return new Walk(context, classId, { ...options, from, to }).blocksBelow(manifest);
  const placed = within(blocks, { from, to });
  if (!options.skipsRepeats || placed.length < 2) return placed;
  const repeats = new Repeats();
  return placed.filter(({ ref }) => !repeats.note(1, ref.name));
}

const entriesPerPage = 128;
const entriesPerStep = 16;

type Page = { readonly level: number; readonly entries: readonly PlacedRef[]; readonly node: ManifestNode | undefined };

class Walk {
  readonly #context: WalkContext;
  readonly #classId: number;
  readonly #options: WalkOptions & Window;
  readonly #repeats: Repeats | undefined;

  constructor(context: WalkContext, classId: number, options: WalkOptions & Window) {
    this.#context = context;
    this.#classId = classId;
    this.#options = options;
    this.#repeats = options.skipsRepeats ? new Repeats() : undefined;
  }

  async *blocksBelow(root: BlockRef): AsyncGenerator<PlacedRef> {
    const { signal } = this.#options;
    const steps = new Steps(this.#context.clock);
    let count = 0;
    for await (const page of this.#pagesBelow({ ref: root, at: 0 })) {
      for (const placed of page) {
        if (++count % entriesPerStep === 0) {
          throwIfAborted(signal);
          if (steps.isPauseDue()) await steps.pause({ signal });
        }
        if (!this.#repeats?.note(1, placed.ref.name)) yield placed;
      }
    }
  }

  async *#pagesBelow(place: PlacedRef): AsyncGenerator<readonly PlacedRef[]> {
    this.#options.onManifest?.({ name: place.ref.name });
    let page = await this.#readPage(place, this.#options.from, undefined);
    for (;;) {
      const { level, entries, node } = page;
      if (level === 1) yield entries;
      else for (const child of entries) if (!this.#repeats?.note(level, child.ref.name)) yield* this.#pagesBelow(child);
      const last = entries[entriesPerPage - 1];
      if (last === undefined) return;
      page = await this.#readPage(place, last.at + last.ref.bytes, node);
    }
  }

  async #readPage({ ref, at }: PlacedRef, from: number, held: ManifestNode | undefined): Promise<Page> {
    const { to, rereadsNodes } = this.#options;
    const node = held ?? (await this.#readNode({ name: ref.name, classId: this.#classId }));
    const entries = node.within(at, { from, to }, entriesPerPage);
    return { level: node.level, entries, node: rereadsNodes ? undefined : node };
  }

  #readNode(block: BlockLocation): Promise<ManifestNode> {
    const { readNode, signal } = this.#options;
    if (readNode !== undefined) return readNode(block, { signal });
    return readFromStore(present(this.#context.blocks, 'the block store'), block, { signal });
  }
}

/** A copy can be wrong although its checksums are valid. Until it is repaired, the other copies must do. */
async function readFromStore(blocks: BlockStore, block: BlockLocation, call: CallOptions): Promise<ManifestNode> {
  try {
    return decodeNode(await blocks.read(block, call));
  } catch (error) {
    if (!isCopysetError(error, 'format.damaged')) throw error;
    return decodeNode(await blocks.read(block, { ...call, skipsTiers: true, byName: true }));
  }
}

const rememberedNames = 2048;

/** Recognizes the recent entries of a manifest. Levels are kept apart, because data can have the bytes of a node. */
export class Repeats {
  readonly #byLevel: Set<BlockName>[] = [];

  /** Remembers an entry of a node of this level, and returns whether it was known. */
  note(level: number, name: BlockName): boolean {
    this.#byLevel[level] ??= new Set();
    const names = this.#byLevel[level];
    if (names.has(name)) return true;
    if (names.size === rememberedNames) names.clear();
    names.add(name);
    return false;
  }
}

/**
 * Returns the block that contains the whole window. Returns undefined if the window spans several blocks, or if finding
 * the block would require I/O.
 */
export function onlyReference(
  { manifest, blocks }: Content,
  window: Window,
  cachedNode: (name: BlockRef['name']) => ManifestNode | undefined,
): PlacedRef | undefined {
  if (manifest === undefined) return covering(within(blocks, window)[0], window);
  for (let place: PlacedRef | undefined = { ref: manifest, at: 0 }; place !== undefined;) {
    const node = cachedNode(place.ref.name);
    place = node && covering(node.within(place.at, window, 1)[0], window);
    if (node?.level === 1) return place;
  }
  return undefined;
}

function covering(first: PlacedRef | undefined, { from, to }: Window): PlacedRef | undefined {
  return first !== undefined && from < to && to <= first.at + first.ref.bytes ? first : undefined;
}

function within(refs: readonly BlockRef[], { from, to }: Window): PlacedRef[] {
  const found: PlacedRef[] = [];
  let at = 0;
  for (const ref of refs) {
    if (at < to && at + ref.bytes > from) found.push({ ref, at });
    at += ref.bytes;
  }
  return found;
}

/** The cache's capacity. This many references take about 11 MB, and cover 2 TiB of objects in 8 MiB blocks. */
const maxReferences = 262_144;

/**
 * An LRU cache of manifest nodes, for clients that read a large object in many ranges. Nodes are named by their
 * content, so a cached node is never stale.
 */
export class ManifestNodes {
  readonly #maxReferences: number;
  /** The cached nodes, with the most recently used node last. */
  readonly #nodes = new Map<BlockName, ManifestNode>();
  #references = 0;

  constructor(max = maxReferences) {
    this.#maxReferences = max;
  }

  /** Returns the node, or undefined if it is not cached. */
  getNow(name: BlockName): ManifestNode | undefined {
    const node = this.#nodes.get(name);
    if (node === undefined) return undefined;
    this.#nodes.delete(name);
    this.#nodes.set(name, node);
    return node;
  }

  /** Returns the node from the cache. On a miss, it calls `bytes` to read the encoded node. */
  async read(name: BlockName, bytes: () => Promise<Uint8Array>): Promise<ManifestNode> {
    const known = this.getNow(name);
    if (known !== undefined) return known;
    const encoded = await bytes();
    const node = this.getNow(name) ?? decodeNode(encoded);
    this.#keep(name, node);
    return node;
  }

  #keep(name: BlockName, node: ManifestNode): void {
    if (this.#nodes.has(name)) return;
    this.#nodes.set(name, node);
    this.#references += node.count;
    for (const [oldest, { count }] of this.#nodes) {
      if (this.#references <= this.#maxReferences) break;
      this.#nodes.delete(oldest);
      this.#references -= count;
    }
  }
}

/** Works like `walkContent`, with the cache of manifest nodes. */
export function walkWithCachedNodes(
  context: Required<WalkContext> & { readonly nodes?: ManifestNodes | undefined },
  content: Content,
  options: Omit<WalkOptions, 'readNode'>,
): Iterable<PlacedRef> | AsyncIterable<PlacedRef> {
  const { blocks, nodes } = context;
  const readNode =
    nodes && ((block: BlockLocation, call: CallOptions) => nodes.read(block.name, () => blocks.read(block, call)));
  return walkContent(context, content, { ...options, readNode, rereadsNodes: nodes !== undefined });
}
