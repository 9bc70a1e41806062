/**
 * A store with millions of objects that take no memory and no disk: their versions and the lists of their blocks are
 * computed when they are read. Each object has one block. Every hundredth block belongs to no object and is garbage.
 */

import { asBuffer, compareBytes } from '../../../../src/base/bytes.ts';
import { type BlockAddress, compareAddresses } from '../../../../src/contracts/storage/block-address.ts';
import type { BlockName } from '../../../../src/contracts/storage/block-name.ts';
import type { BucketId } from '../../../../src/contracts/storage/ids.ts';
import { allVersions, versionCodec, versionKey } from '../../../../src/store/catalog/records/version.ts';
import type { Entry, Kv, RangeQuery } from '../../../../src/store/kv/kv.ts';
import { MemoryVolume } from '../../../../src/store/volume/memory/memory-volume.ts';
import type { BlockStat, DeleteOptions, ListQuery, VolumeUsage } from '../../../../src/store/volume/volume.ts';

const classId = 3;
const blockBytes = 1000;
const bucketId = '0000000000000000' as BucketId; // sorts before all others
/** A prime, so that the order of the objects has nothing to do with the order of their blocks. */
const stride = 7_368_787;

/** Called before each page with the number of records that are read. */
export type OnPage = (records: number) => Promise<void>;

export class PreparedObjects {
  readonly objects: number;
  readonly blocks: number;
  readonly #template: { readonly key: Buffer; readonly value: Buffer; readonly nameAt: number };
  #page: { readonly first: number; readonly stats: readonly BlockStat[] } = { first: -1, stats: [] };

  constructor(objects: number) {
    this.objects = objects;
    this.blocks = Math.ceil(objects * 1.01);
    const name = `${'ab'.repeat(32)}1e`;
    const version = { key: keyOf(0), stamp: 1, site: 0 };
    const content = { bytes: blockBytes, etag: '', classId, blocks: [{ name: name as BlockName, bytes: blockBytes }] };
    const state = { homeEpoch: 0, modifiedAtMs: 1, isNull: true, isDeleteMarker: false, metadata: {} };
    const value = Buffer.from(versionCodec.encode({ ...version, ...content, ...state }));
    const nameAt = value.indexOf(Buffer.from(name, 'hex'));
    this.#template = { key: Buffer.from(versionKey(bucketId, version)), value, nameAt };
  }

  /** The block of an object; numbers from `objects` on are garbage. */
  blockOf(object: number): number {
    return (object * stride) % this.blocks;
  }

  /** Ascending, like the numbers, and different in all digits. */
  nameOf(block: number): BlockName {
    const first = Math.floor((block * 2 ** 32) / this.blocks);
    const second = Math.imul(block + 1, 0x9e3779b1) >>> 0;
    return `${(hex(first) + hex(second)).repeat(4)}1e` as BlockName;
  }

  /** The versions of the objects, as `kv.range` returns them. */
  versions(query: RangeQuery): Entry[] {
    const isWithin = compareBytes(query.from, this.#template.key) <= 0 || asBuffer(query.from).includes('object-');
    if (!isWithin) return [];
    const last = /object-(\d{8})/.exec(asBuffer(query.from).toString('latin1'))?.[1];
    const from = last === undefined ? 0 : Number(last) + 1;
    const count = Math.max(0, Math.min(this.objects - from, query.limit));
    return Array.from({ length: count }, (_, at) => this.#versionOf(from + at));
  }

  #versionOf(object: number): Entry {
    const { key, value, nameAt } = this.#template;
    const name = keyOf(object);
    const ownKey = Buffer.from(key);
    ownKey.write(name, ownKey.indexOf('object-'), 'latin1');
    const own = Buffer.from(value);
    own.write(name, own.indexOf('object-'), 'latin1');
    own.write(this.nameOf(this.blockOf(object)), nameAt, 'hex');
    return { key: ownKey, value: own, revision: 1 };
  }

  /** All volumes list the same blocks, so they share the page. */
  stats(after: BlockAddress | undefined, limit: number): readonly BlockStat[] {
    const first = after === undefined ? 0 : this.#numberAfter(after.name);
    if (first === this.#page.first && limit === this.#page.stats.length) return this.#page.stats;
    const count = Math.max(0, Math.min(this.blocks - first, limit));
    const stats = Array.from({ length: count }, (_, at) => {
      const address = { name: this.nameOf(first + at), classId, fragment: 0 };
      return { address, storedBytes: blockBytes, writtenAtMs: 1 };
    });
    this.#page = { first, stats };
    return stats;
  }

  has(name: BlockName): boolean {
    return this.nameOf(this.#numberAfter(name) - 1) === name;
  }

  /** The first block whose name is greater. */
  #numberAfter(name: string): number {
    let block = Math.floor((Number.parseInt(name.slice(0, 8), 16) * this.blocks) / 2 ** 32);
    while (block < this.blocks && this.nameOf(block) <= name) block++;
    return block;
  }
}

function keyOf(object: number): string {
  return `object-${String(object).padStart(8, '0')}`;
}

const words = Array.from({ length: 2 ** 16 }, (_, word) => word.toString(16).padStart(4, '0'));

function hex(value: number): string {
  return `${words[value >>> 16]}${words[value & 0xffff]}`;
}

/** `kv` with the versions of the objects before its own. */
export function withVersions(kv: Kv, prepared: PreparedObjects, onPage: OnPage): Kv {
  const range = async (query: RangeQuery) => {
    const entries = query.from[0] === allVersions.from[0] ? prepared.versions(query) : [];
    if (entries.length === 0) return kv.range(query);
    await onPage(entries.length);
    return { entries, revision: 1, more: true };
  };
  return new Proxy<Kv>(kv, {
    get: (target, name) => {
      if (name === 'range') return range;
      const value = Reflect.get(target, name) as unknown;
      return typeof value === 'function' ? value.bind(target) : value;
    },
  });
}

/** A volume with a copy of each prepared block, and with others that are put. */
export class PreparedVolume extends MemoryVolume {
  readonly #prepared: PreparedObjects;
  readonly #onPage: OnPage;
  readonly deleted = new Set<string>();

  constructor(options: ConstructorParameters<typeof MemoryVolume>[0], prepared: PreparedObjects, onPage: OnPage) {
    super(options);
    this.#prepared = prepared;
    this.#onPage = onPage;
  }

  override async list(query: ListQuery): Promise<readonly BlockStat[]> {
    await this.#onPage(query.limit);
    const prepared = this.#listPrepared(query);
    const last = prepared[query.limit - 1]?.address;
    const isOnPage = ({ address }: BlockStat) => last === undefined || compareAddresses(address, last) < 0;
    const own = (await super.list(query)).filter(isOnPage);
    if (own.length === 0) return prepared;
    return [...prepared, ...own]
      .sort((left, right) => compareAddresses(left.address, right.address))
      .slice(0, query.limit);
  }

  #listPrepared({ after, limit }: ListQuery): readonly BlockStat[] {
    const found: BlockStat[] = [];
    for (let from = after; found.length < limit;) {
      const page = this.#prepared.stats(from, limit);
      found.push(...page.filter(({ address }) => !this.deleted.has(address.name)));
      if (page.length < limit) return found;
      from = page.at(-1)?.address;
    }
    return found.slice(0, limit);
  }

  override async delete(address: BlockAddress, options: DeleteOptions): Promise<boolean> {
    if (!this.#prepared.has(address.name)) return super.delete(address, options);
    this.deleted.add(address.name);
    return true;
  }

  override async usage(): Promise<VolumeUsage> {
    const usage = await super.usage();
    return { ...usage, blocks: usage.blocks + this.#prepared.blocks - this.deleted.size };
  }
}
