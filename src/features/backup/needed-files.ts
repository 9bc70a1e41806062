/** Finds the segments and blocks that snapshots need, so that a pruning keeps them. */
import type { CallOptions } from '../../base/async/abort.ts';
import { equalBytes } from '../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { type BlockName, decodeBlockName, encodeBlockName } from '../../contracts/storage/block-name.ts';
import { allVersions, contentDecoder } from '../../store/catalog/records/version.ts';
import type { Put } from '../../store/kv/kv.ts';
import { NeededKeys } from './needed-keys.ts';
import { blocksOf, Records } from './records.ts';
import type { Location, Pack } from './repository/block-index.ts';
import { closeScratch, openScratch } from './repository/local-database.ts';
import type { BlockReader } from './repository/packs.ts';
import type { Repository } from './repository.ts';
import type { StoredSnapshot } from './snapshot.ts';

const schema = `
  CREATE TABLE needed (name BLOB, pack TEXT, at INT, PRIMARY KEY (name, pack)) WITHOUT ROWID;
  CREATE INDEX places ON needed (pack, at);
`;

/** A block that is in several packs is assigned to one of them. */
export class NeededFiles {
  readonly keys = new NeededKeys();
  readonly segments = new Set<string>();
  /** The packs in which a manifest cannot be read, and on which the next backup would still rely. */
  readonly damagedPacks = new Set<string>();
  readonly #repository: Repository;
  readonly #database;
  readonly #add;
  readonly #find;
  readonly #bytes = new Map<string, number>();
  /** The snapshots that have been read completely. */
  readonly #marked = new Set<string>();

  constructor(repository: Repository) {
    this.#repository = repository;
    this.#database = openScratch(repository.workDir, schema);
    this.#add = this.#database.prepare('INSERT OR IGNORE INTO needed VALUES (?, ?, ?)');
    this.#find = this.#database.prepare('SELECT 1 FROM needed WHERE name = ?');
  }

  /**
   * Adds what the snapshots need, and resolves with those that cannot be read. If a snapshot continues the one before
   * it, only the versions in its own segments are looked at.
   */
  async mark<S extends StoredSnapshot>(snapshots: readonly S[], options: CallOptions): Promise<S[]> {
    using records = new Records(this.#repository);
    const reader = this.#repository.packs.reader(options);
    const broken: S[] = [];
    /** The segments that `records` has, or undefined after a failure. */
    let loaded: readonly string[] | undefined;
    for (const snapshot of snapshots.filter(({ id }) => !this.#marked.has(id))) {
      const { id, segments } = snapshot;
      for (const segment of segments) this.segments.add(segment);
      const done = loaded?.every((each, at) => segments[at] === each) ? loaded.length : 0;
      if (done === 0) {
        await records.requireAll(options);
        records.clear();
      }
      records.round += 1;
      try {
        await records.load({ ...snapshot, segments: segments.slice(done) }, options);
        await this.#markVersions(snapshot, records.existing(allVersions, { ...options, round: records.round }), reader);
        loaded = segments;
        this.#marked.add(id);
      } catch (error) {
        if (!isCopysetError(error, 'format.damaged')) throw error;
        broken.push(snapshot);
        loaded = undefined;
      }
    }
    await records.requireAll(options);
    return broken;
  }

  async #markVersions(snapshot: StoredSnapshot, versions: AsyncIterable<Put>, reader: BlockReader): Promise<void> {
    const { index, retired, clock } = this.#repository;
    // Without its manifest, the other blocks of a version would look like garbage. The pack may only be away.
    const readManifest = async (name: BlockName, version: Uint8Array) => {
      const content = await reader.read(name);
      if (content !== undefined || (index.find(name).length === 0 && mayLack(snapshot, version))) return content;
      for (const { pack } of index.find(name)) if (!retired.has(pack.id)) this.damagedPacks.add(pack.id);
      throw new CopysetError('format.damaged', 'a manifest cannot be read');
    };
    for await (const { key, value } of versions) {
      this.keys.addVersion(value);
      const blocks = blocksOf(contentDecoder.decode(value), (name) => readManifest(name, key), { clock });
      for await (const { name } of blocks) if (!this.hasBlock(name)) await this.#need(name, reader);
    }
  }

  /**
   * Of several copies, one is chosen that can be read, because the others may be deleted. If none can, all are kept.
   */
  async #need(name: BlockName, reader: BlockReader): Promise<void> {
    const { index, retired } = this.#repository;
    const isRetired = ({ pack }: Location) => Number(retired.has(pack.id));
    const locations = index.find(name).sort((left, right) => isRetired(left) - isRetired(right));
    // A later listing may show the pack of such a block.
    if (locations.length === 0) this.#add.run(encodeBlockName(name), '', 0);
    for (const location of locations.length > 1 ? locations : [])
      if ((await reader.readAt(location)) !== undefined) return this.#keep(location);
    for (const location of locations) this.#keep(location);
  }

  #keep({ pack, at, name, bytes }: Location): void {
    if (this.#add.run(encodeBlockName(name), pack.id, at).changes > 0)
      this.#bytes.set(pack.id, this.bytesIn(pack) + bytes);
  }

  hasBlock(name: BlockName): boolean {
    return this.#find.get(encodeBlockName(name)) !== undefined;
  }

  /** The size of the blocks that are assigned to the pack. */
  bytesIn({ id }: Pick<Pack, 'id'>): number {
    return this.#bytes.get(id) ?? 0;
  }

  namesIn({ id }: Pack): BlockName[] {
    const rows = this.#database.prepare('SELECT name FROM needed WHERE pack = ? ORDER BY at').all(id);
    return rows.map(({ name }) => decodeBlockName(name as Uint8Array));
  }

  [Symbol.dispose](): void {
    closeScratch(this.#database);
  }
}

/** Whether the store may have been unable to read the version. A snapshot lists only the first such versions. */
function mayLack({ unreadable, unreadableKeys = [] }: StoredSnapshot, version: Uint8Array): boolean {
  return unreadable > unreadableKeys.length || unreadableKeys.some((key) => equalBytes(key, version));
}
