/**
 * Knows at every moment which blocks the catalog refers to, and which volumes have them. It sees every commit and looks
 * into the volumes directly. So a lost copy fails the seed at once, and not only if the last copy is lost and read.
 *
 * For every block that an object or a part refers to:
 *
 * 1. At least W different machines or storage engines have a copy. This includes the moment of the acknowledgement.
 *    A coded block has k different fragments without any one disk.
 * 2. Every volume of its copyset has a copy, unless the catalog says that the block is being repaired or moved.
 *    For a coded block, that is the fragment of the volume's slot.
 */
import { present } from '../../../../src/base/assert.ts';
import { concatBytes, hex } from '../../../../src/base/bytes.ts';
import { addressKey, type BlockAddress } from '../../../../src/contracts/storage/block-address.ts';
import { type BlockName, partitionOf } from '../../../../src/contracts/storage/block-name.ts';
import { codeOfClass } from '../../../../src/contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../../../src/contracts/storage/ids.ts';
import { layoutCodec } from '../../../../src/store/catalog/records/layout-entry.ts';
import { type Content, versionCodec } from '../../../../src/store/catalog/records/version.ts';
import { blockOfRepairKey } from '../../../../src/store/catalog/repair-queue.ts';
import { partCodec } from '../../../../src/store/catalog/uploads.ts';
import type { Commit } from '../../../../src/store/kv/kv.ts';
import { type ClassLayout, copysetOf } from '../../../../src/store/layout/layout.ts';
import { decodeNode } from '../../../../src/store/object/content/manifest.ts';
import { decodeBlock } from '../../../../src/store/replica/coded/codec.ts';
import type { StoredAt } from '../../../../src/store/replica/core/listed-block.ts';
import { wanted } from '../../../../src/store/replica/core/wanted.ts';
import type { SealedBlock } from '../../../../src/store/volume/stored-form.ts';
import type { Volume } from '../../../../src/store/volume/volume.ts';
import { Violation } from '../../model/violation.ts';
import { kindOfKey } from '../site/catalog.ts';
import { blockBytes, writeQuorum } from '../site/node.ts';
import { largeObject } from '../workload/contents.ts';
import type { World } from '../world.ts';

export type Block = {
  readonly address: BlockAddress;
  /** The number of records that refer to the block. */
  references: number;
  isInRepairQueue: boolean;
  /** The only places in which the block can be, by `nameOfPlace`. */
  readonly everPut: Map<string, StoredAt>;
};

export type IndexedVolume = Volume & { has(address: BlockAddress): boolean };

type Store = { readonly volume: IndexedVolume; readonly host: string };

export class CopyLedger {
  readonly #world: World;
  /** The latest opening of each volume. Its index shows what is durable, even after it was closed. */
  readonly #stores = new Map<VolumeId, Store>();
  readonly #blocks = new Map<string, Block>();
  readonly #manifests = new Map<BlockName, readonly BlockName[]>();
  readonly #records = new Map<string, readonly Block[]>();
  readonly #layouts = new Map<number, ClassLayout>();

  constructor(world: World) {
    this.#world = world;
  }

  /** All blocks that were ever written. */
  get blocks(): Block[] {
    return [...this.#blocks.values()];
  }

  get isMoving(): boolean {
    return this.#layouts.values().some(({ moving }) => moving.size > 0);
  }

  copysetOf({ address }: Block): readonly VolumeId[] {
    return copysetOf(this.#layoutOf(address), address.name);
  }

  get hasHoles(): boolean {
    return this.#layouts.values().some(({ coded }) => coded?.slots.flat().some(({ volume }) => volume === undefined));
  }

  /** Where the block's copies or fragments should be. */
  wantedOf({ address: block }: Block): StoredAt[] {
    return wanted(this.#layoutOf(block), block.name).flatMap(({ volume, address }) =>
      volume ? { volume, address } : [],
    );
  }

  /** Where the block's copies or fragments are. */
  storedOf({ everPut }: Block): StoredAt[] {
    return [...everPut.values()].filter((each) => this.#has(each));
  }

  #has({ volume, address }: StoredAt): boolean {
    return this.#stores.get(volume)?.volume.has(address) === true;
  }

  /** Observes the puts and deletes of a volume that has a new owner. */
  opened(volume: IndexedVolume, host: string): void {
    const [put, stat, remove] = [volume.put.bind(volume), volume.stat.bind(volume), volume.delete.bind(volume)];
    volume.put = async (sealed, options) => {
      this.#world.watch(this.#learnManifest(sealed));
      const place = { volume: volume.id, address: sealed.address };
      this.#block(sealed.address).everPut.set(nameOfPlace(place), place);
      const result = await put(sealed, options);
      this.#fenced(sealed.address, volume.id, `put on ${host}: ${result}`);
      return result;
    };
    volume.stat = async (address, options) => {
      const found = await stat(address, options);
      if (found !== undefined && options?.keep === true) this.#fenced(address, volume.id, `kept on ${host}`);
      return found;
    };
    volume.delete = async (address, options) => {
      const isDeleted = await remove(address, options);
      if (isDeleted) this.#deleted(address, { volume, host });
      return isDeleted;
    };
    this.#stores.set(volume.id, { volume, host });
    this.#check(this.blocks, `volume ${volume.id} was opened`);
  }

  committed({ put = [], delete: deletes = [] }: Commit, host: string): void {
    const changes = [...deletes.map((key) => ({ key, value: undefined })), ...put];
    const affected = changes.flatMap(({ key, value }) => this.#apply(key, value, host));
    this.#check(affected, `a commit of ${host}`);
  }

  /** Returns the blocks that the change may put at risk. */
  #apply(key: Uint8Array, value: Uint8Array | undefined, host: string): readonly Block[] {
    const kind = kindOfKey(key);
    if (kind === 'object') return this.#refer(key, value && versionCodec.decode(value), host);
    if (kind === 'part') return this.#refer(key, value && partCodec.decode(value), host);
    if (kind === 'layout' && value !== undefined) return this.#place(layoutCodec.decode(value));
    if (kind !== 'repair') return [];
    const block = this.#block(blockOfRepairKey(key));
    if (block.isInRepairQueue !== (value !== undefined))
      this.#note(block, `${host} ${value === undefined ? 'ends' : 'queues'} its repair`);
    block.isInRepairQueue = value !== undefined;
    return [block];
  }

  #refer(key: Uint8Array, content: Content | undefined, host: string): readonly Block[] {
    const { classId = 0, blocks = [], manifest } = content ?? {};
    const listed = manifest === undefined ? [] : [manifest.name, ...(this.#manifests.get(manifest.name) ?? [])];
    const after = [...blocks.map(({ name }) => name), ...listed].map((name) => this.#block({ name, classId }));
    for (const block of after) if (++block.references === 1) this.#note(block, `${host} refers to it`);
    for (const block of this.#records.get(hex(key)) ?? [])
      if (--block.references === 0) this.#note(block, `${host} removes its last reference`);
    this.#records.set(hex(key), after);
    return after;
  }

  #place(layout: ClassLayout): readonly Block[] {
    const before = this.#layouts.get(layout.classId);
    const blocks = this.blocks.filter(({ address }) => address.classId === layout.classId);
    this.#layouts.set(layout.classId, layout);
    for (const block of blocks) {
      const old = before === undefined ? [] : copysetOf(before, block.address.name);
      for (const id of this.copysetOf(block).filter((each) => !old.includes(each))) this.#note(block, `moves to ${id}`);
    }
    return blocks;
  }

  async #learnManifest({ address, payload, blockBytes: bytes }: SealedBlock): Promise<void> {
    if (bytes === blockBytes || bytes === largeObject.bytes.byteLength || this.#manifests.has(address.name)) return;
    const code = codeOfClass(address.classId);
    // A manifest is small, so any fragment that is not empty restores it.
    const fragment = { index: address.fragment - 1, blockBytes: bytes, payload: concatBytes(...payload) };
    const pieces = code === undefined ? payload : await decodeBlock(code, address.name, [fragment]);
    if (pieces === undefined) return;
    const names = decodeNode(concatBytes(...pieces)).entries.map(({ name }) => name);
    this.#manifests.set(address.name, names);
  }

  #fenced(address: BlockAddress, id: VolumeId, how: string): void {
    const block = this.#block(address);
    this.#note(block, `${nameOfPlace({ volume: id, address })} ${how}`);
  }

  #deleted(address: BlockAddress, { volume, host }: Store): void {
    const block = this.#block(address);
    this.#world.tally.operated(block.references > 0 ? 'extra copy deleted' : 'garbage deleted');
    this.#note(block, `${nameOfPlace({ volume: volume.id, address })} deleted on ${host}`);
    this.#check([block], `a delete on ${host}`);
  }

  #check(blocks: readonly Block[], cause: string): void {
    for (const block of blocks) {
      const problem = block.references > 0 ? this.#problemOf(block) : undefined;
      if (problem !== undefined) this.#world.fail(new Violation(`after ${cause}, ${nameOf(block)} ${problem}`));
    }
  }

  #problemOf(block: Block): string | undefined {
    const { address, isInRepairQueue } = block;
    const stored = this.storedOf(block);
    if (!survivesDisk(address, stored)) return `is in use, but has only [${stored.map(nameOfPlace).join(', ')}]`;
    const hosts = new Set(stored.map(({ volume }) => this.#stores.get(volume)?.host));
    if (hosts.size < writeQuorum) return `is in use, but has copies only on [${[...hosts].join(', ')}]`;
    if (isInRepairQueue || this.#layoutOf(address).moving.has(partitionOf(address.name))) return undefined;
    const missing = this.wantedOf(block).find((place) => !this.#has(place));
    return missing && `is in use and is missing on volume ${nameOfPlace(missing)}, but no repair is planned`;
  }

  #layoutOf({ classId }: BlockAddress): ClassLayout {
    return present(this.#layouts.get(classId), `the layout of class ${classId}`);
  }

  #block({ name, classId }: Pick<BlockAddress, 'name' | 'classId'>): Block {
    const address = { name, classId, fragment: 0 };
    const key = addressKey(address);
    const known = this.#blocks.get(key);
    if (known !== undefined) return known;
    const block: Block = { address, references: 0, isInRepairQueue: false, everPut: new Map() };
    this.#blocks.set(key, block);
    return block;
  }

  #note(block: Block, text: string): void {
    if (this.#world.isTraced) this.#world.note(`${nameOf(block)}: ${text}`);
  }
}

function survivesDisk({ classId }: BlockAddress, stored: readonly StoredAt[]): boolean {
  const without = (lost: VolumeId) =>
    stored.filter(({ volume }) => volume !== lost).map(({ address }) => address.fragment);
  return stored.every(({ volume }) => new Set(without(volume)).size >= (codeOfClass(classId)?.data ?? 0));
}

export function nameOfPlace({ volume, address }: StoredAt): string {
  return address.fragment === 0 ? volume : `${volume}#${address.fragment - 1}`;
}

/** The name by which a trace can be searched. */
export function nameOf({ address }: Block): string {
  return `block ${address.name.slice(0, 8)}/${address.classId}`;
}
