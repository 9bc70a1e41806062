/** A store and a repository in memory, for tests of backups. Only the scratch files are real. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { hex, utf8 } from '../../../src/base/bytes.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { sha256 } from '../../../src/base/hash/hash.ts';
import { type Random, seededRandom } from '../../../src/base/random.ts';
import { createSnapshot } from '../../../src/features/backup/create-snapshot.ts';
import { directoryFiles } from '../../../src/features/backup/drivers/directory.ts';
import { prune } from '../../../src/features/backup/prune.ts';
import { Repository } from '../../../src/features/backup/repository.ts';
import type { RepositoryFiles } from '../../../src/features/backup/repository-files.ts';
import { type RestoreOptions, restoreObjects } from '../../../src/features/backup/restore-objects.ts';
import type { Snapshot } from '../../../src/features/backup/snapshot.ts';
import type { Source } from '../../../src/features/backup/write-access.ts';
import { MemoryDisk } from '../../../src/store/disk/memory/memory-disk.ts';
import type { ObjectStore } from '../../../src/store/object/store.ts';
import type { Volume } from '../../../src/store/volume/volume.ts';
import { bodyOf, readAll } from '../../support/bodies.ts';
import { type MemoryStorage, startMemoryStorage } from '../../support/memory-storage.ts';

export const secret = 'a backup key of sufficient length 0123456789';
export const folders = ['packs', 'catalog', 'snapshots', 'retired', 'pending', 'repository'];

/** With blocks of 1,024 bytes, an object of more than 2,048 bytes has a manifest. */
export function startStore(): Promise<MemoryStorage> {
  const bucketDefaults = { copies: 1, writeQuorum: 1, blockBytes: 1024 };
  return startMemoryStorage({
    volumes: 1,
    graceMs: 0,
    limits: { maxInlineBlocks: 2, minPartBytes: 1024 },
    bucketDefaults,
  });
}

export class Backups {
  readonly random: Random;
  readonly storage: MemoryStorage;
  readonly source: Source;
  disk = new MemoryDisk();
  repository: Repository;

  private constructor(storage: MemoryStorage, seed: number) {
    this.random = seededRandom(seed);
    this.storage = storage;
    this.source = { ...storage.context, storeId: 'original' };
    this.repository = this.open();
  }

  /** The store has the empty bucket `runs`. */
  static async start(seed = 1): Promise<Backups> {
    const storage = await startStore();
    await storage.store.createBucket('runs');
    return new Backups(storage, seed);
  }

  get files(): RepositoryFiles {
    return directoryFiles(this.disk);
  }

  /** Opens the repository as another machine would, without a cache. */
  open({ files = this.files, key = secret, isInVolume = false } = {}): Repository {
    const workDir = mkdtempSync(join(tmpdir(), 'copyset-backup-'));
    const repository = new Repository({
      files,
      secret: key,
      random: this.random,
      clock: systemClock,
      workDir,
      packBytes: 8192,
      isInVolume,
    });
    onTestFinished(async () => {
      await repository.close();
      rmSync(workDir, { recursive: true });
    });
    return repository;
  }

  async put(key: string, content: Uint8Array | string | number = 300, bucket = 'runs'): Promise<void> {
    const bytes = typeof content === 'number' ? this.random.bytes(content) : Buffer.from(content);
    await this.storage.store.put(bucket, key, {
      headers: { metadata: { owner: 'secret owner' } },
      body: bodyOf(bytes),
    });
  }

  async backUp(repository = this.repository): Promise<Snapshot> {
    return (await createSnapshot(repository, this.source, { scope: 'store' })).snapshot;
  }

  /** Keeps the snapshots that are not older than `since`, or only the newest. */
  prune(repository = this.repository, since?: Snapshot) {
    const keep = { allForMs: since === undefined ? 0 : 1, daily: 0, weekly: 0 };
    return prune(repository, this.source, { keep, nowMs: since?.atMs ?? Number.MAX_SAFE_INTEGER });
  }

  /** Restores into a new store. */
  async restore(snapshot: Snapshot, options: RestoreOptions = {}, repository = this.open()) {
    const storage = await startStore();
    const report = await restoreObjects(repository, snapshot, storage.context, options);
    return { report, storage, state: await stateOf(storage.store) };
  }

  get volume(): Volume {
    return present(this.storage.registry.all()[0]?.volume, 'the volume');
  }

  async collect(): Promise<void> {
    for (let pass = 0; pass < 3; pass++) await systemClock.sleep(2).then(() => this.storage.collector.collect());
  }

  /** Returns the size of each file of the repository. */
  async fileSizes(): Promise<Map<string, number>> {
    const lists = folders.map((folder) =>
      Array.fromAsync(this.files.list(folder, {}), ({ name, bytes }) => [`${folder}/${name}`, bytes] as const),
    );
    return new Map((await Promise.all(lists)).flat());
  }
}

/** Describes every bucket and version as a client sees it. The line of a version begins with `BUCKET/KEY `. */
export async function stateOf(store: ObjectStore): Promise<string[]> {
  const lines: string[] = [];
  for (const { name } of await store.listBuckets()) {
    const { versioning, documents } = await store.headBucket(name);
    lines.push(`${name} ${versioning} ${documents.policy}`);
    const { versions } = await store.listVersions(name, { prefix: '', delimiter: '', after: undefined, limit: 1000 });
    for (const { key, versionId, isDeleteMarker, ...info } of versions) {
      const content = isDeleteMarker ? utf8('') : await readAll(await store.get(name, key, { versionId }));
      const details = utf8(JSON.stringify({ ...info, isLatest: undefined }));
      lines.push(`${name}/${key} ${versionId} ${hex(sha256(content))} ${hex(sha256(details))}`);
    }
  }
  return lines;
}

/** Calls `before` ahead of each call that changes the repository. */
export function withHook(
  files: RepositoryFiles,
  before: (call: 'put' | 'delete', name: string) => Promise<void> | void,
): RepositoryFiles {
  return {
    ...files,
    put: async (name, pieces, options) =>
      Promise.resolve(before('put', name)).then(() => files.put(name, pieces, options)),
    delete: async (name, options) => Promise.resolve(before('delete', name)).then(() => files.delete(name, options)),
  };
}
