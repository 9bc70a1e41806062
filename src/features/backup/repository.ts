/**
 * A repository is the set of encrypted files that holds all backups of one store. No file ever changes, and a snapshot
 * is written after everything that it needs. So readers need no lock, and a crash leaves only garbage.
 * docs/formats/backup.md describes the files.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { mapBounded } from '../../base/async/promises.ts';
import { hex, utf8 } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { requireNameAlgorithm } from '../../base/format-level.ts';
import { sha256 } from '../../base/hash.ts';
import type { Random } from '../../base/random.ts';
import { KiB, MiB } from '../../base/units.ts';
import { BlockIndex } from './repository/block-index.ts';
import { Documents } from './repository/documents.ts';
import { Packs } from './repository/packs.ts';
import { Keys } from './repository/seal.ts';
import type { RepositoryFiles } from './repository-files.ts';
import { type Progress, type Snapshot, snapshotCodec } from './snapshot.ts';
import { inOrder } from './snapshot-dates.ts';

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
   * Whether this is the copy of a catalog inside a volume. The volume keeps other stores out, so it has no job files.
   */
  readonly isInVolume?: boolean;
};

export type WorkOptions = CallOptions & { readonly onProgress?: ((progress: Progress) => void) | undefined };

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
    const { documents, index } = this;
    const pause = (options: CallOptions) => this.pause(options);
    this.packs = new Packs({ files, keys, documents, index, packBytes, pause, newId: () => this.newId() });
  }

  /**
   * Lists the snapshots, oldest first. `damaged` names those of which no copy can be read. Rejects with `access.denied`
   * if the secret is not the repository's, and with `format.unknown_version` if the backups have another format.
   */
  async snapshots(options: CallOptions = {}): Promise<{ snapshots: Snapshot[]; damaged: string[] }> {
    const names = [...(await this.documents.list('snapshots', options)).keys()];
    const readings = await mapBounded(names, readsAtOnce, (name) => this.documents.read(name, options));
    const snapshots = readings.flatMap(({ content }) => (content === undefined ? [] : snapshotCodec.decode(content)));
    if (snapshots.length === 0 && readings.some(({ isForeign }) => isForeign))
      throw new CopysetError('access.denied', `The backups in ${this.files.url} were made with another key`, {
        details: { hint: 'use the key file of the store that made them' },
      });
    for (const { account } of snapshots)
      if (account?.hashAlgorithm !== undefined)
        requireNameAlgorithm(account.hashAlgorithm, `The backup in ${this.files.url}`, 'backup');
    const unread = names.filter((_, at) => readings[at]?.content === undefined);
    // A snapshot that was pruned since the listing is not damaged.
    const listed = unread.length === 0 ? undefined : await this.documents.list('snapshots', options);
    const damaged = unread.filter((name) => listed?.has(name));
    return { snapshots: inOrder(snapshots), damaged };
  }

  /**
   * Even deleting packs needs a little space. So a backup sets some aside, which pruning frees in a full repository.
   */
  async keepReserve(options: CallOptions): Promise<void> {
    if ((await this.files.get(reserveFile, { from: 0, to: 1 }, options)) !== undefined) return;
    await this.files.put(reserveFile, [this.random.bytes(reserveBytes)], options);
  }

  /** Runs the work again without the reserve if the repository is full. */
  async usingReserve(work: () => Promise<void>, options: CallOptions): Promise<void> {
    await work().catch(async (error: unknown) => {
      if (!isCopysetError(error, 'disk.full')) throw error;
      await this.files.delete(reserveFile, options);
      await work();
    });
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
