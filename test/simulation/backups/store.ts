/** A store whose client writes a few contents again and again, and which remembers every state that it has had. */
import { present } from '../../../src/base/assert.ts';
import { concatBytes, hex } from '../../../src/base/bytes.ts';
import { sha256 } from '../../../src/base/hash/hash.ts';
import { pick, type Random } from '../../../src/base/random.ts';
import { repositoryCodec, repositoryKey } from '../../../src/features/backup/repository-record.ts';
import { readRecord } from '../../../src/store/catalog/stored.ts';
import { MemoryKv } from '../../../src/store/kv/memory/memory-kv.ts';
import type { ObjectStore } from '../../../src/store/object/store.ts';
import { bodyOf, readAll } from '../../support/bodies.ts';
import { type MemoryStorage, type MemoryStorageOptions, startMemoryStorage } from '../../support/memory-storage.ts';

export const repositoryUrl = '/backups';
const bucket = 'runs';
export const keys = ['a', 'b'];
const blockBytes = 1024;

/** An object of more than two blocks has a manifest. */
export function startStorage(options: Partial<MemoryStorageOptions> = {}): Promise<MemoryStorage> {
  const bucketDefaults = { copies: 1, writeQuorum: 1, blockBytes };
  return startMemoryStorage({ volumes: 1, limits: { maxInlineBlocks: 2 }, bucketDefaults, ...options });
}

/** Each content has one to four blocks, and shares some of them with others. */
export function newContents(random: Random, count: number): Uint8Array[] {
  const blocks = Array.from({ length: 3 * count }, () => random.bytes(blockBytes));
  const content = () => concatBytes(...Array.from({ length: 1 + random.integer(4) }, () => pick(random, blocks)));
  return Array.from({ length: count }, content);
}

const describe = (key: string, write: string | undefined, content: Uint8Array) =>
  `${key}=${write}:${hex(sha256(content)).slice(0, 12)}`;

/** Reads all objects as a client does, and describes them as `Store.states` does. */
export async function readState(store: ObjectStore): Promise<string> {
  const { versions } = await store.listVersions(bucket, { prefix: '', delimiter: '', after: undefined, limit: 100 });
  const objects: string[] = [];
  for (const { key } of versions) {
    const reader = await store.get(bucket, key, {});
    objects.push(describe(key, reader.info.headers.metadata?.write, await readAll(reader)));
  }
  return objects.join(' ');
}

export class Store {
  readonly name: string;
  /** A clone has the id of its original. */
  readonly id: string;
  readonly storage: MemoryStorage;
  /** The states in their order. The last one may belong to a write that is still running. */
  readonly states: string[];
  /** The index of the last state that the client has seen acknowledged. */
  acknowledged = 0;
  /** The snapshots that this store has written, and those that its original had written when it was copied. */
  readonly history: Set<string>;
  /** The snapshots of which it has at least written the intent, likewise. */
  readonly intents: Set<string>;
  /** The directories with caches that no job is using. */
  readonly idleDirectories: string[] = [];
  readonly #database: MemoryKv;
  readonly #objects: Map<string, string>;

  private constructor(name: string, storage: MemoryStorage, database: MemoryKv, original?: Store) {
    this.name = name;
    this.id = original?.id ?? name;
    this.storage = storage;
    this.#database = database;
    this.#objects = new Map(original === undefined ? [] : original.#objects);
    this.states = [original?.states.at(-1) ?? ''];
    this.history = new Set(original?.history);
    this.intents = new Set(original?.intents);
  }

  static async start(name: string, random: Random): Promise<Store> {
    const kv = new MemoryKv({ random });
    const storage = await startStorage({ kv });
    await storage.store.createBucket(bucket);
    return new Store(name, storage, kv);
  }

  /** Call this between two writes. Blocks are never collected here, so sharing the volume is as good as copying it. */
  async clone(name: string, random: Random): Promise<Store> {
    const kv = new MemoryKv({ random, file: this.#database.file.clone() });
    const volume = present(this.storage.registry.all()[0]?.volume, 'the volume');
    return new Store(name, await startStorage({ kv, isFormatted: true, openVolume: async () => volume }), kv, this);
  }

  /** The series that the catalog has now. */
  async series(): Promise<string | undefined> {
    return (await readRecord(this.#database, repositoryCodec, repositoryKey(repositoryUrl), {}))?.record.series;
  }

  /** Without a content, it deletes the object. */
  async set(key: string, content: Uint8Array | undefined): Promise<void> {
    const { store } = this.storage;
    const write = `${this.name}.${this.states.length}`;
    if (content === undefined) this.#objects.delete(key);
    else this.#objects.set(key, describe(key, write, content));
    this.states.push([...this.#objects.values()].sort().join(' '));
    if (content === undefined) await store.delete(bucket, key, {});
    else await store.put(bucket, key, { headers: { metadata: { write } }, body: bodyOf(content) });
    this.acknowledged = this.states.length - 1;
  }
}
