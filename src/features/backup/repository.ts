/**
 * A repository is the set of encrypted files that holds the backups of a store, or of several. No file ever changes,
 * and a snapshot is written after everything that it needs. So readers need no lock, and a crash leaves only garbage.
 * docs/formats/backup.md describes the files.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { mapBounded } from '../../base/async/promises.ts';
import { hex, utf8 } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { sha256 } from '../../base/hash/hash.ts';
import type { Random } from '../../base/random.ts';
import { KiB, MiB } from '../../base/units.ts';
import { migrateSnapshot } from '../../store/migrations/backups.ts';
import { BlockIndex } from './repository/block-index.ts';
import { Documents } from './repository/documents.ts';
import { Packs } from './repository/packs.ts';
import { RetiredLists } from './repository/retired-lists.ts';
import { Keys } from './repository/seal.ts';
import type { RepositoryFiles } from './repository-files.ts';
import { type Progress, type Snapshot, snapshotCodec } from './snapshot.ts';
import { inSeriesOrder } from './snapshot-dates.ts';

export type RepositoryOptions = {
  readonly files: RepositoryFiles;
  /** At least 32 random characters. */
  readonly secret: string;
  /** The names of new files come from here, so it must never repeat itself. */
  readonly random: Random;
  readonly clock: Clock;
  /** A local directory for scratch files and for a cache of the packs' indexes. It needs about the catalog's size. */
  readonly workDir: string;
  /** A pack is uploaded when it has this size. */
  readonly packBytes?: number;
  /**
   * Whether this is the copy of a catalog inside a volume. The volume keeps other stores out, so it needs no id, series
   * or intents.
   */
  readonly isInVolume?: boolean;
};

export type WorkOptions = CallOptions & { readonly onProgress?: ((progress: Progress) => void) | undefined };

export type Listing = {
  /** Each series is in the order in which it was made, and the one with the newest snapshot comes last. */
  readonly snapshots: readonly Snapshot[];
  /** The names of the snapshots of which no copy can be read. */
  readonly damaged: readonly string[];
};

const readsAtOnce = 16;
const reserveFile = 'reserve/space';
const reserveBytes = 64 * KiB;

export class Repository {
  readonly files: RepositoryFiles;
  readonly clock: Clock;
  readonly random: Random;
  readonly workDir: string;
  readonly documents: Documents;
  readonly index: BlockIndex;
  readonly retired: RetiredLists;
  readonly packs: Packs;
  readonly isInVolume: boolean;
  /** This is part of the names of the caches in `workDir`. */
  readonly cacheName: string;

  constructor({ files, secret, random, clock, workDir, packBytes = 16 * MiB, isInVolume = false }: RepositoryOptions) {
    this.isInVolume = isInVolume;
    const keys = new Keys(secret);
    this.files = files;
    this.clock = clock;
    this.random = random;
    this.workDir = workDir;
    this.documents = new Documents(files, keys);
    this.cacheName = hex(sha256(utf8(`${hex(keys.id)} ${files.url}`))).slice(0, 16);
    this.index = new BlockIndex(workDir, `index-${this.cacheName}.db`);
    const newId = () => this.newId();
    this.retired = new RetiredLists(this.documents, newId);
    const { retired, index } = this;
    const pause = (options: CallOptions) => this.pause(options);
    this.packs = new Packs({ files, keys, retired, index, packBytes, pause, newId });
  }

  /**
   * `expected` has the ids of snapshots that are read even if the storage does not list them. Rejects with
   * `access.denied` if the secret is not the repository's, and with `format.unknown_version` if the backups have
   * a format that this program does not know.
   */
  async snapshots({
    expected = [],
    ...options
  }: CallOptions & { readonly expected?: Iterable<string> } = {}): Promise<Listing> {
    const listed = (await this.documents.list('snapshots', options)).keys();
    const names = [...new Set([...listed, ...Array.from(expected, (id) => `snapshots/${id}`)])];
    const readings = await mapBounded(names, readsAtOnce, (name) => this.documents.read(name, options));
    const snapshots = readings.flatMap(({ content, level }) =>
      content === undefined ? [] : migrateSnapshot(level, snapshotCodec.decode(content)),
    );
    if (snapshots.length === 0 && readings.some(({ isForeign }) => isForeign)) throw anotherKey(this);
    // A snapshot that was pruned since the listing is not damaged.
    const damaged = names.filter((_, at) => readings[at]?.content === undefined && readings[at]?.isMissing !== true);
    return { snapshots: inSeriesOrder(snapshots), damaged };
  }

  /** Throws `format.damaged` unless all retired lists could be read, because any file might be retired otherwise. */
  requireIntactLists(): void {
    const [name] = this.retired.damaged;
    if (name === undefined) return;
    const command = 'copyset backup prune --force';
    const hint = `bring back that file, or give it up with \`${command}\` if no other store uses this repository`;
    throw new CopysetError('format.damaged', `Both copies of ${name} in ${this.files.url} are damaged`, {
      details: { hint, commands: [command] },
    });
  }

  /** Adds the second copy of a snapshot or a segment where a crash has left only one. `segments` is their listing. */
  async completeCopies(snapshots: readonly Snapshot[], segments: ReadonlyMap<string, number>, options: CallOptions) {
    const copies = new Map([...segments, ...(await this.documents.list('snapshots', options))]);
    const names = snapshots.flatMap((each) => [`snapshots/${each.id}`, ...each.segments.map((id) => `catalog/${id}`)]);
    for (const name of new Set(names)) if (copies.get(name) === 1) await this.documents.repair(name, options);
  }

  /**
   * Even deleting packs needs a little space. So a backup sets some aside, which pruning frees in a full repository.
   */
  async keepReserve(options: CallOptions): Promise<void> {
    if ((await this.files.get(reserveFile, { from: 0, to: 1 }, options)) !== undefined) return;
    await this.files.put(reserveFile, [this.random.bytes(reserveBytes)], options);
  }

  releaseReserve(options: CallOptions): Promise<void> {
    return this.files.delete(reserveFile, options);
  }

  newId(): string {
    return hex(this.random.bytes(16));
  }

  /** Lets other work of the process run. Long loops over local files call this. */
  pause(options: CallOptions): Promise<void> {
    return this.clock.sleep(0, options);
  }

  /** Closes the repository, too. No work may be running. */
  async close(): Promise<void> {
    this.index.close();
    await this.files.close();
  }
}

export function anotherKey({ files }: Repository): CopysetError {
  return new CopysetError('access.denied', `The backups in ${files.url} were made with another key`, {
    details: { hint: 'use the key file of the store that made them' },
  });
}
