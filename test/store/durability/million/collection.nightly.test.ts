/**
 * Collects the garbage of a store with very many objects while a thousand objects are written each second. The
 * collector, the writes and their commits are real. The existing objects are computed when they are read, and time
 * is simulated: it passes with the records that the collector reads.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { systemClock } from '../../../../src/base/clock.ts';
import { seededRandom } from '../../../../src/base/random.ts';
import { trimChanges } from '../../../../src/store/catalog/positions.ts';
import { openSqliteKv } from '../../../../src/store/kv/sqlite/sqlite-kv.ts';
import { bodyOf, readAll } from '../../../support/bodies.ts';
import { bytesOf } from '../../../support/load/content.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../support/memory-storage.ts';
import { noHeaders } from '../../../support/replicated-blocks.ts';
import { sized } from '../../../support/size.ts';
import { PreparedObjects, PreparedVolume, withVersions } from './prepared-store.ts';

const objects = sized({ sample: 100_000, full: 10_000_000 });
const writesPerSecond = 1_000;
/** Versions and copies. On one free core the collector reads twice as many. */
const recordsPerSecond = 200_000;
/** Writes that run at the same time. */
const atOnce = 50;
const keptChanges = 1_000;
/** The writes replace these objects again and again, with one of these contents. */
const keys = 200;
const contents = Array.from({ length: 300 }, (_, seed) => bytesOf({ seed, bytes: 1000 }));

/** Writes as many objects as are due at the simulated time. */
class SteadyLoad {
  nowMs = Date.now();
  readonly #sinceMs = this.nowMs;
  #storage: MemoryStorage | undefined;
  #written = 0;
  #writing: Promise<void> | undefined;

  async start(storage: MemoryStorage): Promise<void> {
    await storage.store.createBucket('load');
    this.#storage = storage;
  }

  get written(): number {
    return this.#written;
  }

  async pass(records: number): Promise<void> {
    if (this.#storage === undefined) return;
    this.nowMs += (1000 * records) / recordsPerSecond;
    this.#writing ??= this.#writeDue(this.#storage).finally(() => {
      this.#writing = undefined;
    });
    await this.#writing;
  }

  async #writeDue(storage: MemoryStorage): Promise<void> {
    const due = Math.floor(((this.nowMs - this.#sinceMs) * writesPerSecond) / 1000);
    if (due - this.#written < atOnce) return;
    const numbers = Array.from({ length: due - this.#written }, (_, at) => this.#written + at);
    this.#written = due;
    await Promise.all(numbers.map((number) => storage.store.put('load', `key-${number % keys}`, putOf(number))));
    await trimChanges(storage.kv, keptChanges);
  }

  /** Reads what was written last. */
  async verify({ store }: MemoryStorage): Promise<void> {
    for (let number = Math.max(0, this.#written - keys); number < this.#written; number++) {
      const found = await readAll(await store.get('load', `key-${number % keys}`));
      expect(found.equals(contentOf(number)), `write ${number}`).toBe(true);
    }
  }
}

const contentOf = (number: number) => contents[number % contents.length] as Uint8Array;
const putOf = (number: number) => ({ body: bodyOf(contentOf(number)), headers: noHeaders });

test(`the garbage of ${objects} objects is collected under a steady load of writes`, async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-collection-'));
  const random = seededRandom(1);
  const prepared = new PreparedObjects(objects);
  const load = new SteadyLoad();
  const onPage = (records: number) => load.pass(records);
  const clock = { ...systemClock, wallMs: () => load.nowMs };
  const database = await openSqliteKv({ path: join(folder, 'catalog.sqlite'), random });
  const volumes: PreparedVolume[] = [];
  const openVolume: NonNullable<Parameters<typeof startMemoryStorage>[0]['openVolume']> = async (id) => {
    volumes.push(new PreparedVolume({ id, clock }, prepared, onPage));
    return volumes.at(-1) as PreparedVolume;
  };
  try {
    const kv = withVersions(database, prepared, onPage);
    const storage = await startMemoryStorage({ volumes: 3, kv, clock, openVolume });
    await load.start(storage);
    const garbage = prepared.blocks - objects;
    for (const pass of ['first', 'second']) {
      const [beganMs, before] = [performance.now(), load.written];
      const report = await storage.collector.collect({ isSpaceNeeded: () => true });
      const seconds = Math.round((performance.now() - beganMs) / 1000);
      const megabytes = Math.round(process.memoryUsage().rss / 1e6);
      const besides = `${load.written - before} writes`;
      console.log(`${pass} pass: ${JSON.stringify(report)} in ${seconds} s, beside ${besides}, with ${megabytes} MB`);
    }
    const names = Array.from({ length: garbage }, (_, at) => prepared.nameOf(prepared.blockOf(objects + at)));
    for (const { deleted } of volumes) {
      const kept = names.filter((name) => !deleted.has(name)).length;
      expect(kept).toBeLessThan(garbage / 20); // a later pass finds them, see LiveSet
      expect(deleted.size).toBe(garbage - kept); // nothing else was deleted
    }
    await load.verify(storage);
  } finally {
    await database.close();
    await rm(folder, { recursive: true });
  }
});
