/**
 * Garbage collection must keep every block that is in use. In each seed, clients write and delete the same few contents
 * again and again, the catalog and the deletes of the volumes are slow, and collectors run without a pause. Some of
 * them crash, also in the middle of a purge, and their last deletes arrive late. Nothing else fails, so every read must
 * succeed.
 *
 * Replay a seed: `node test/simulation/collections/live-through-collections.ts SEED`
 */

import { isCopysetError } from '../../../src/base/errors.ts';
import { FaultSchedule } from '../../../src/base/fault-schedule.ts';
import { pick, type Random, seededRandom } from '../../../src/base/random.ts';
import { withKvFaults } from '../../../src/store/kv/faults/faulty-kv.ts';
import { MemoryKv } from '../../../src/store/kv/memory/memory-kv.ts';
import { type CollectionReport, Collector } from '../../../src/store/object/collect/collector.ts';
import { withVolumeFaults } from '../../../src/store/volume/faults/faulty-volume.ts';
import { MemoryVolume } from '../../../src/store/volume/memory/memory-volume.ts';
import { bodyOf, readAll } from '../../support/bodies.ts';
import { type MemoryStorage, startMemoryStorage } from '../../support/memory-storage.ts';
import { noHeaders } from '../../support/replicated-blocks.ts';
import { SimTime } from '../../support/sim-clock.ts';
import { Violation } from '../model/violation.ts';

const requestDeadlineMs = 4_000;
const graceMs = 2 * requestDeadlineMs;
const users = 5;
const operationsOfUser = 400;
const contents = 3;
const maxMs = 100 * 60 * 60 * 1000;
const bucket = 'models';
const maxMsToCrash = 10_000;
const restMs = 1_000;

export type CollectionCounts = { -readonly [What in keyof CollectionReport]: number } & {
  crashed: number;
  put: number;
  deleted: number;
  read: number;
};

/** Rejects if an acknowledged object cannot be read. Returns counts of what happened. */
export async function liveThroughCollections(seed: number): Promise<CollectionCounts> {
  const time = new SimTime();
  const clock = time.clock();
  const rates = { 'commit:delay': 0.3, 'get:delay': 0.2, 'range:delay': 0.2, 'changes:delay': 0.3 };
  const schedule = new FaultSchedule({ seed, rates, maxDelayMs: 800 });
  const kv = withKvFaults(new MemoryKv({ random: seededRandom(seed) }), { schedule, clock });
  const history = async () => {
    const deletes = new FaultSchedule({
      seed,
      rates: { 'delete:delay': 0.3, 'deleteToken:delay': 1 },
      maxDelayMs: 4_000,
    });
    const storage = await startMemoryStorage({
      volumes: 3,
      seed,
      kv,
      clock,
      graceMs,
      limits: { requestDeadlineMs },
      openVolume: async (id) => withVolumeFaults(new MemoryVolume({ id, clock }), { schedule: deletes, clock }),
    });
    await storage.store.createBucket(bucket);
    return live(storage, seed);
  };
  return time.run(history(), maxMs, `seed ${seed}`);
}

async function live(storage: MemoryStorage, seed: number): Promise<CollectionCounts> {
  const counts = { trashed: 0, purged: 0, rescued: 0, crashed: 0, put: 0, deleted: 0, read: 0 };
  const lives = Array.from({ length: users }, (_, user) => new User(storage, counts, { seed, user }).live());
  let ended = false;
  const collecting = collect(storage, counts, { random: seededRandom(seed), hasEnded: () => ended });
  await Promise.all(lives);
  ended = true;
  await collecting;
  return counts;
}

type Collecting = { readonly random: Random; readonly hasEnded: () => boolean };

/** Every fifth pass is interrupted. The next one is made by the same collector, or by a new one without its state. */
async function collect(
  storage: MemoryStorage,
  counts: CollectionCounts,
  { random, hasEnded }: Collecting,
): Promise<void> {
  const { clock, blocks, writes } = storage.context;
  let collector = storage.collector;
  while (!hasEnded()) {
    const crash = new AbortController();
    if (random.integer(5) === 0) void clock.sleep(random.float() * maxMsToCrash).then(() => crash.abort());
    try {
      const options = { signal: crash.signal, isSpaceNeeded: () => random.integer(2) === 0 };
      const report = await collector.collect(options);
      for (const what of ['trashed', 'purged', 'rescued'] as const) counts[what] += report[what];
    } catch (error) {
      if (!isCopysetError(error, 'request.aborted')) throw error;
      counts.crashed += 1;
      if (random.integer(2) === 0) collector = new Collector({ ...storage.repair, blocks, writes });
    }
    await clock.sleep(random.float() * restMs);
  }
}

/** A client with its own key, which knows the content of that key. */
class User {
  readonly #storage: MemoryStorage;
  readonly #counts: CollectionCounts;
  readonly #random: Random;
  readonly #key: string;
  #content: number | undefined;

  constructor(storage: MemoryStorage, counts: CollectionCounts, { seed, user }: { seed: number; user: number }) {
    this.#storage = storage;
    this.#counts = counts;
    this.#random = seededRandom(seed * users + user);
    this.#key = `key ${user}`;
  }

  /**
   * The key is usually empty for a long time, so that its block becomes garbage, and has content only briefly, so that
   * the purge is still running.
   */
  async live(): Promise<void> {
    for (let operation = 0; operation < operationsOfUser; operation++) {
      if (this.#content === undefined) await this.#put();
      else await pick(this.#random, [() => this.#put(), () => this.#delete(), () => this.#read()])();
      const restMs = this.#content === undefined ? 4 * graceMs : pick(this.#random, [graceMs / 20, 2 * graceMs]);
      await this.#storage.context.clock.sleep(this.#random.float() * restMs);
    }
    if (this.#content !== undefined) await this.#read();
  }

  async #put(): Promise<void> {
    this.#content = this.#random.integer(contents);
    const body = bodyOf(bytesOf(this.#content));
    await this.#storage.store.put(bucket, this.#key, { body, headers: noHeaders });
    this.#counts.put += 1;
  }

  async #delete(): Promise<void> {
    await this.#storage.store.delete(bucket, this.#key);
    this.#content = undefined;
    this.#counts.deleted += 1;
  }

  async #read(): Promise<void> {
    const found = await this.#storage.store
      .get(bucket, this.#key)
      .then(readAll)
      .catch((error: unknown) => error);
    this.#counts.read += 1;
    if (found instanceof Uint8Array && Buffer.from(bytesOf(this.#content as number)).equals(found)) return;
    throw new Violation(`${this.#key} was acknowledged, all volumes answer, and it reads as ${String(found)}`);
  }
}

function bytesOf(content: number): Uint8Array {
  return seededRandom(content).bytes(1000);
}

if (import.meta.main) await liveThroughCollections(Number(process.argv[2] ?? 1));
