/** Holds catalog records in a scratch file, while a snapshot is made or read. */

import type { DatabaseSync } from 'node:sqlite';
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { Steps } from '../../base/async/steps.ts';
import { compareBytes, successor } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import type { BlockName } from '../../contracts/storage/block-name.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import { type RecordKind, rangeOf } from '../../store/catalog/codec.ts';
import { bucketCodec, bucketRange } from '../../store/catalog/records/bucket.ts';
import { bucketOfVersion, type Content, versionCodec } from '../../store/catalog/records/version.ts';
import { versionIdOf } from '../../store/catalog/stamps.ts';
import type { KeyRange } from '../../store/catalog/stored.ts';
import { verifiedValue, withChecksum } from '../../store/kv/checksum.ts';
import type { Put } from '../../store/kv/kv.ts';
import { migrateSegment } from '../../store/migrations/backups.ts';
import { decodeNode, Repeats } from '../../store/object/content/manifest.ts';
import { closeScratch, inTransaction, openScratch } from './repository/local-database.ts';
import type { Repository } from './repository.ts';
import { type ChangedRecord, type Damage, type Snapshot, segmentCodec, shortId } from './snapshot.ts';

/** Later rounds have few records, and the index finds them without a pass over all others. */
const schema = `
  CREATE TABLE records (key BLOB PRIMARY KEY, value BLOB, round INT) WITHOUT ROWID;
  CREATE INDEX later ON records (round, key) WHERE round > 0;
`;
const recordsPerPage = 500;
export const everything: KeyRange = { from: Uint8Array.of(0), to: Uint8Array.of(0xff) };

export type LoadOptions = CallOptions & { readonly checksAll?: boolean; readonly onSegment?: () => void };

export class Records {
  /** Each record remembers in which round it last changed. The caller starts a round by raising this number. */
  round = 0;
  readonly #repository: Repository;
  #database: DatabaseSync;
  #count = 0;

  constructor(repository: Repository) {
    this.#repository = repository;
    this.#database = openScratch(repository.workDir, schema);
  }

  async apply(records: readonly ChangedRecord[], options: CallOptions, round = this.round): Promise<void> {
    const add = this.#database.prepare('INSERT OR IGNORE INTO records VALUES (?, ?, ?)');
    const replace = this.#database.prepare('REPLACE INTO records VALUES (?, ?, ?)');
    const steps = new Steps(this.#repository.clock);
    for (let at = 0; at < records.length; at += recordsPerPage) {
      if (steps.isPauseDue()) await steps.pause(options);
      inTransaction(this.#database, () => {
        for (const { key, value } of records.slice(at, at + recordsPerPage)) {
          const stored = value === undefined ? null : withChecksum(key, value);
          if (add.run(key, stored, round).changes > 0) this.#count += 1;
          else replace.run(key, stored, round);
        }
      });
    }
  }

  /** Moves the record to the next round. */
  postpone(key: Uint8Array): void {
    this.#database.prepare('UPDATE records SET round = ? WHERE key = ?').run(this.round + 1, key);
  }

  clear(): void {
    const former = this.#database;
    this.#database = openScratch(this.#repository.workDir, schema);
    this.#count = 0;
    closeScratch(former);
  }

  /** Rejects with `disk.io` if records are missing. No checksum reveals a page whose last write the disk has lost. */
  async requireAll(options: CallOptions): Promise<void> {
    const page = this.#database.prepare(
      'SELECT count(*) AS count, max(key) AS last FROM (SELECT key FROM records WHERE key > ? ORDER BY key LIMIT ?)',
    );
    const steps = new Steps(this.#repository.clock);
    let found = 0;
    for (let row = page.get('', recordsPerPage); row?.last; row = page.get(row.last, recordsPerPage)) {
      found += Number(row.count);
      if (steps.isPauseDue()) await steps.pause(options);
    }
    if (found === this.#count) return;
    throw new CopysetError('disk.io', `A scratch file in ${this.#repository.workDir} has lost records`, {
      details: { hint: 'check that disk, and try again' },
    });
  }

  /** Yields the records of the range in key order, including deleted ones. With `round`, only those of that round. */
  async *changes(range: KeyRange, options: CallOptions & { readonly round?: number }): AsyncGenerator<ChangedRecord> {
    const { round: wanted = 0 } = options;
    const source = wanted > 0 ? `records INDEXED BY later WHERE round > 0 AND round = ${wanted} AND` : 'records WHERE';
    const page = this.#database.prepare(
      `SELECT key, value, round FROM ${source} key >= ? AND key < ? ORDER BY key LIMIT ?`,
    );
    page.setReturnArrays(true);
    const steps = new Steps(this.#repository.clock);
    for (let { from } = range; ; throwIfAborted(options.signal)) {
      const rows = page.all(from, range.to, recordsPerPage) as unknown as [Uint8Array, Uint8Array | null, number][];
      for (const [key, value, round] of rows) {
        if (steps.isPauseDue()) await steps.pause(options);
        if (round === (options.round ?? round))
          yield { key, value: value === null ? undefined : verifiedValue(key, value) };
      }
      const last = rows[recordsPerPage - 1];
      if (last === undefined) return;
      from = successor(last[0]);
    }
  }

  /** Works like `changes`, without the deleted records. */
  async *existing(range: KeyRange, options: CallOptions & { readonly round?: number }): AsyncGenerator<Put> {
    for await (const { key, value } of this.changes(range, options)) if (value !== undefined) yield { key, value };
  }

  /**
   * Reads and applies segments. Resolves with the copies that are damaged. Rejects if a segment has no intact one. The
   * records of a backup get today's format. Those of a catalog's copy keep theirs, because it is migrated as a whole.
   * With `only`, the records outside that range are dropped.
   */
  async load(
    { id: snapshot, scope, segments }: Pick<Snapshot, 'id' | 'scope' | 'segments'>,
    { onSegment, only, ...options }: LoadOptions & { readonly only?: KeyRange },
  ): Promise<string[]> {
    const { documents, files } = this.#repository;
    const damagedFiles: string[] = [];
    for (const id of segments) {
      const { content, level, damaged } = await documents.read(`catalog/${id}`, options);
      damagedFiles.push(...damaged);
      if (content === undefined) {
        const cause = `both copies of catalog/${id} in ${files.url} are damaged or missing`;
        throw new CopysetError('format.damaged', `Snapshot ${shortId(snapshot)} cannot be restored: ${cause}`, {
          details: {
            hint: 'other snapshots may be intact; `copyset backup ls` lists them, and --at chooses one',
            commands: ['copyset backup ls'],
          },
        });
      }
      const { records } = segmentCodec.decode(content);
      const all = scope === 'store' ? migrateSegment(level, records) : records;
      await this.apply(only === undefined ? all : all.filter(({ key }) => isWithin(only, key)), options);
      onSegment?.();
    }
    return damagedFiles;
  }

  async bucketNames(options: CallOptions): Promise<Map<BucketId, string>> {
    const buckets = await Array.fromAsync(this.existing(bucketRange, options), ({ value }) =>
      bucketCodec.decode(value),
    );
    return new Map(buckets.map(({ id, name }) => [id, name]));
  }

  [Symbol.dispose](): void {
    closeScratch(this.#database);
  }
}

function isWithin({ from, to }: KeyRange, key: Uint8Array): boolean {
  return compareBytes(from, key) <= 0 && compareBytes(key, to) < 0;
}

/** Yields the snapshot's records in key order, or only those of some kinds. `later` has changes to apply to them. */
export async function* readRecords(
  repository: Repository,
  snapshot: Snapshot,
  kinds?: readonly RecordKind[],
  {
    later,
    ...options
  }: LoadOptions & { readonly later?: (() => AsyncIterable<readonly ChangedRecord[]>) | undefined } = {},
): AsyncGenerator<Put> {
  using records = new Records(repository);
  await records.load(snapshot, options);
  for await (const changed of later?.() ?? []) {
    await records.apply(changed, options);
    options.onSegment?.();
  }
  for (const range of kinds?.map((kind) => rangeOf(kind)) ?? [everything]) yield* records.existing(range, options);
  await records.requireAll(options);
}

/** A block of a version. A block of its manifest comes with its content, which is undefined if it cannot be read. */
export type NeededBlock =
  | { readonly name: BlockName; readonly bytes: number; readonly isManifest?: undefined }
  | {
      readonly name: BlockName;
      readonly bytes: 0;
      readonly isManifest: true;
      readonly content: Uint8Array | undefined;
    };

export type ReadBlock = (name: BlockName) => Promise<Uint8Array | undefined>;

type BlockWalk = CallOptions & {
  readonly clock: Clock;
  /** Without this, most repetitions in a manifest are left out, and `onSkipped` gets their sizes. */
  readonly keepsRepeats?: boolean;
  readonly onSkipped?: (bytes: number) => void;
};

/** Yields all blocks that the content needs, as far as its manifest can be read. It divides the loop into steps. */
export function blocksOf(
  { blocks, manifest }: Content,
  read: ReadBlock,
  { clock, signal, keepsRepeats, onSkipped }: BlockWalk,
): Iterable<NeededBlock> | AsyncIterable<NeededBlock> {
  if (manifest === undefined) return blocks;
  const steps = new Steps(clock);
  const repeats = keepsRepeats ? undefined : new Repeats();
  async function* blocksBelow(name: BlockName): AsyncGenerator<NeededBlock> {
    const content = await read(name);
    yield { name, bytes: 0, isManifest: true, content };
    if (content === undefined) return;
    const { level, entries } = decodeNode(content);
    for (const entry of entries) {
      if (steps.isPauseDue()) await steps.pause({ signal });
      if (repeats?.note(level, entry.name)) onSkipped?.(entry.bytes);
      else if (level === 1) yield entry;
      else yield* blocksBelow(entry.name);
    }
  }
  return blocksBelow(manifest.name);
}

/** Reports name at most this many versions. They count all. */
const maxNamedVersions = 10_000;

export class DamageList {
  readonly named: Damage[] = [];
  count = 0;

  add({ key, value }: Put, bucketNames: ReadonlyMap<BucketId, string>, problem: string): void {
    if (++this.count > maxNamedVersions) return;
    const version = versionCodec.decode(value);
    const bucket = bucketNames.get(bucketOfVersion(key)) ?? bucketOfVersion(key);
    this.named.push({ bucket, key: version.key, versionId: versionIdOf(version), problem });
  }
}
