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
import type { CallOptions } from '../../../base/async/abort.ts';
import { type BlockName, blockNameBytes, decodeBlockName, encodeBlockName } from '../../../base/block-name.ts';
import { asBuffer } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { BlockRef } from '../../catalog/codec/fields.ts';
import type { Content } from '../../catalog/records/version.ts';
import type { BlockLocation, BlockStore } from '../../replica/block-store.ts';

const magic = 0x43534d31;
const formatVersion = 1;
const headerBytes = 16;
const entryBytes = blockNameBytes + 8;

/** With blocks of 8 MiB a leaf covers 32 GiB, and two levels cover 128 TiB. */
export const maxEntries = 4096;

export type ManifestNode = { readonly level: number; readonly entries: readonly BlockRef[] };

export function encodeNode(node: ManifestNode): Uint8Array {
  const bytes = Buffer.alloc(headerBytes + node.entries.length * entryBytes);
  bytes.writeUInt32BE(magic, 0);
  bytes.writeUInt16LE(formatVersion, 4);
  bytes.writeUInt16LE(node.level, 6);
  bytes.writeUInt32LE(node.entries.length, 8);
  node.entries.forEach((entry, index) => {
    const at = headerBytes + index * entryBytes;
    bytes.set(encodeBlockName(entry.name), at);
    bytes.writeBigUInt64LE(BigInt(entry.bytes), at + blockNameBytes);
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
  const entries = Array.from({ length: count }, (_, index) => {
    const at = headerBytes + index * entryBytes;
    return {
      name: decodeBlockName(bytes.subarray(at, at + blockNameBytes)),
      bytes: Number(view.readBigUInt64LE(at + blockNameBytes)),
    };
  });
  return { level: view.readUInt16LE(6), entries };
}

/** Number of content bytes that this node covers. */
function contentBytes(node: ManifestNode): number {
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

  async add(ref: BlockRef): Promise<void> {
    await this.#addAt(1, ref);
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

  async #addAt(level: number, ref: BlockRef): Promise<void> {
    const entries = this.#levels[level - 1] ?? [];
    if (entries.length === this.#capacity) {
      this.#levels[level - 1] = [ref];
      await this.#addAt(level + 1, await this.#close({ level, entries }));
      return;
    }
    entries.push(ref);
    this.#levels[level - 1] = entries;
  }

  async #close(node: ManifestNode): Promise<BlockRef> {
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
};

type ManifestRef = { readonly name: BlockRef['name'] };

/** Yields the block references of the content in order. Manifest nodes outside the range are not read. */
export function walkContent(
  blocks: BlockStore,
  content: Content,
  options: WalkOptions = {},
): Iterable<PlacedRef> | AsyncIterable<PlacedRef> {
  if (content.manifest === undefined) return within(content.blocks, 0, options);
  return walkNode(blocks, { classId: content.classId, ref: content.manifest, at: 0 }, options);
}

type NodeLocation = { readonly classId: number; readonly ref: BlockRef; readonly at: number };

async function* walkNode(blocks: BlockStore, place: NodeLocation, options: WalkOptions): AsyncGenerator<PlacedRef> {
  options.onManifest?.({ name: place.ref.name });
  const block = { name: place.ref.name, classId: place.classId };
  const node = await (options.readNode?.(block, { signal: options.signal }) ??
    blocks.read(block, { signal: options.signal }).then(decodeNode));
  for (const { ref, at } of within(node.entries, place.at, options)) {
    if (node.level === 1) yield { ref, at };
    else yield* walkNode(blocks, { classId: place.classId, ref, at }, options);
  }
}

type Window = { readonly from: number; readonly to: number };

/**
 * Returns the block that contains the whole window. Returns undefined if the window spans several blocks, or if finding
 * the block would require I/O.
 */
export function onlyReference(
  { manifest, blocks }: Content,
  window: Window,
  cachedNode: (name: BlockRef['name']) => ManifestNode | undefined,
): PlacedRef | undefined {
  if (manifest === undefined) return findCoveringRef(blocks, 0, window);
  for (let place: PlacedRef | undefined = { ref: manifest, at: 0 }; place !== undefined; ) {
    const node = cachedNode(place.ref.name);
    place = node && findCoveringRef(node.entries, place.at, window);
    if (node?.level === 1) return place;
  }
  return undefined;
}

function findCoveringRef(refs: readonly BlockRef[], start: number, { from, to }: Window): PlacedRef | undefined {
  let at = start;
  for (const ref of refs) {
    const end = at + ref.bytes;
    if (from < end) return from < to && to <= end ? { ref, at } : undefined;
    at = end;
  }
  return undefined;
}

function* within(refs: readonly BlockRef[], start: number, options: WalkOptions): Generator<PlacedRef> {
  const { from = 0, to = Number.MAX_SAFE_INTEGER } = options;
  let at = start;
  for (const ref of refs) {
    if (at < to && at + ref.bytes > from) yield { ref, at };
    at += ref.bytes;
  }
}

/** The cache's capacity. A reference takes about 200 bytes, and this many cover 512 GiB of objects in 8 MiB blocks. */
const maxReferences = 65_536;

/**
 * An LRU cache of decoded manifest nodes, for clients that read a large object in many ranges. Nodes are named by their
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
    const node = decodeNode(await bytes());
    this.#keep(name, node);
    return node;
  }

  #keep(name: BlockName, node: ManifestNode): void {
    if (this.#nodes.has(name)) return;
    this.#nodes.set(name, node);
    this.#references += node.entries.length;
    for (const [oldest, { entries }] of this.#nodes) {
      if (this.#references <= this.#maxReferences) break;
      this.#nodes.delete(oldest);
      this.#references -= entries.length;
    }
  }
}
