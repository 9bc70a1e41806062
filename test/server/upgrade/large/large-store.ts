/**
 * A large store of an earlier release. That release writes a few objects, and their records are repeated under other
 * keys. It then opens the result, and moves it to etcd or PostgreSQL by itself.
 */
import { cp, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { concatBytes, utf8 } from '../../../../src/base/bytes.ts';
import { systemClock } from '../../../../src/base/clock.ts';
import { Jobs } from '../../../../src/base/jobs/jobs.ts';
import { silentLog } from '../../../../src/base/observe/log.ts';
import { systemRandom } from '../../../../src/base/random.ts';
import { MiB } from '../../../../src/base/units.ts';
import { allVersions } from '../../../../src/store/catalog/records/version.ts';
import { openOsDisk } from '../../../../src/store/disk/os/os-disk.ts';
import type { Put } from '../../../../src/store/kv/kv.ts';
import { editing } from '../../../../src/store/migrations/records/tags.ts';
import { openCatalog } from '../../../../src/store/startup/catalog/open-catalog.ts';
import { readStoreDirectory } from '../../../../src/store/startup/directory/open-directory.ts';
import { startEtcd } from '../../../../tools/engines/etcd.ts';
import { startLocalPostgres } from '../../../../tools/engines/local-postgres.ts';
import { S3Client } from '../../../support/client.ts';
import { CopysetProgram, type Ready, whenReady } from '../../../support/dev-process.ts';
import { programOf } from '../releases/releases.ts';

export const catalogKinds = ['sqlite', 'etcd', 'postgres'] as const;
export type CatalogKind = (typeof catalogKinds)[number];

export const bucket = 'runs';
export const parts = [new Uint8Array(5 * MiB).fill(1), utf8('the last part')] as const;
export const small = utf8('a small object');

/** Every second object has parts. */
export function keyAt(index: number): string {
  return `run-${String(index).padStart(8, '0')}/${index % 2 === 0 ? 'parts' : 'small'}`;
}

export function clientOf(ready: Ready): S3Client {
  return new S3Client({ ...ready, timeoutMs: 60_000 });
}

/** A stopped store. Everything is removed or stopped when it is disposed. */
export class LargeStore {
  readonly #stack = new AsyncDisposableStack();
  readonly #release: string;
  readonly #folder: string;
  #catalog: string[] = [];

  private constructor(release: string, folder: string) {
    this.#release = release;
    this.#folder = folder;
    this.#stack.defer(() => rm(folder, { recursive: true }));
  }

  /** The store has one bucket with a quota, and its catalog is in SQLite. */
  static async create(release: string, objects: number, parent = tmpdir()): Promise<LargeStore> {
    const store = new LargeStore(release, await mkdtemp(join(parent, 'copyset-large-')));
    await writeFile(join(store.#folder, 'secret'), 'the-secret-of-a-large-store', { mode: 0o600 });
    {
      await using server = await whenReady(store.launch(release));
      using client = clientOf(server.ready);
      await client.createBucket(bucket);
      await client.putParts(bucket, keyAt(0), parts);
      await client.put(bucket, keyAt(1), small);
      await store.#run('bucket', 'quota', bucket, '100TiB');
      await server.end();
    }
    await repeatRecords(store.directory, objects);
    await (await whenReady(store.launch(release))).end();
    return store;
  }

  get directory(): string {
    return join(this.#folder, 'data');
  }

  /** Returns a copy of this store, whose catalog the release has moved to a new database of that kind. */
  async copyWith(kind: CatalogKind): Promise<LargeStore> {
    const copy = new LargeStore(this.#release, await mkdtemp(`${this.#folder}-`));
    await cp(this.#folder, copy.#folder, { recursive: true });
    if (kind === 'sqlite') return copy;
    const url = await copy.#startDatabase(kind);
    await copy.#run('catalog', 'migrate', url);
    copy.#catalog = ['--catalog', url, '--node-name', 'only'];
    return copy;
  }

  /** Starts the server of a release, or this program. */
  launch(release?: string): CopysetProgram {
    const listen = ['--listen', '127.0.0.1:0', '--metrics-listen', '127.0.0.1:0'];
    const key = ['--root-access-key-id', 'LARGESTORE', '--root-secret-key-file', join(this.#folder, 'secret')];
    const args = ['dev', '--json', '--dir', this.directory, '--volumes', '3', ...listen, ...key, ...this.#catalog];
    const program = new CopysetProgram(args, release === undefined ? {} : { root: programOf(release) });
    this.#stack.defer(async () => {
      program.signal('SIGKILL');
      await program.ended;
    });
    return program;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#stack.disposeAsync();
  }

  async #startDatabase(kind: CatalogKind): Promise<string> {
    if (kind === 'etcd') {
      const etcd = this.#stack.adopt(await startEtcd(), (each) => each.stop());
      return `etcd://${etcd.endpoint}/copyset`;
    }
    const directory = await mkdtemp(`${this.#folder}-postgres-`);
    this.#stack.defer(() => rm(directory, { recursive: true }));
    return this.#stack.adopt(await startLocalPostgres({ directory }), (each) => each.stop()).url;
  }

  async #run(...args: readonly string[]): Promise<void> {
    const program = new CopysetProgram([...args, '--dir', this.directory], { root: programOf(this.#release) });
    if ((await program.ended) !== 0) throw new Error(`copyset ${args.join(' ')} has failed: ${program.err}`);
  }
}

/** The journals have one format in all releases, and each release builds its database from them. */
async function repeatRecords(path: string, objects: number): Promise<void> {
  const shared = { clock: systemClock, random: systemRandom, log: silentLog };
  const directory = await readStoreDirectory({ ...shared, home: openOsDisk(path), path });
  const folder = join(path, 'catalog');
  await rm(folder, { recursive: true });
  const catalog = await openCatalog({
    ...shared,
    directory,
    folder,
    jobs: new Jobs(systemClock),
    waitsForJournals: false,
  });
  const { entries } = await catalog.kv.range({ ...allVersions, limit: 2 });
  const recordAt = (index: number): Put => {
    const [{ key, value }, name] = [entries[index % 2] as Put, utf8(keyAt(index))];
    // The key has a letter and the bucket's id before the name.
    const renamed = concatBytes(key.subarray(0, 9), name, key.subarray(9 + name.byteLength));
    return { key: renamed, value: editing((fields) => fields.set(1, name))(value) };
  };
  for (let at = 0; at < objects;) {
    const commits = [];
    for (; at < objects && commits.length < 50; at += 100) {
      const put = Array.from({ length: Math.min(100, objects - at) }, (_, index) => recordAt(at + index));
      commits.push(catalog.kv.commit({ put }));
    }
    await Promise.all(commits);
  }
  await catalog.close();
  await rm(folder, { recursive: true });
}
