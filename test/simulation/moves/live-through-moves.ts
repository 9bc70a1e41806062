/**
 * Checks that reads find every block immediately while partitions move between copysets, including new blocks that are
 * stored only in the new copyset. One seed is one sequence of puts, reads, moves and drains. No volume fails, so a
 * failed read is always a bug.
 *
 * Replay a seed: `node test/simulation/moves/live-through-moves.ts SEED`
 */

import { pick, type Random, seededRandom } from '../../../src/base/random.ts';
import type { VolumeId } from '../../../src/contracts/storage/ids.ts';
import { replicaClasses, setVolumeState } from '../../../src/store/replica/change-volumes.ts';
import { movePartitions } from '../../../src/store/replica/move-partitions.ts';
import { bodyOf, readAll } from '../../support/bodies.ts';
import { type MemoryStorage, startMemoryStorage } from '../../support/memory-storage.ts';
import { noHeaders } from '../../support/replicated-blocks.ts';
import { Violation } from '../model/violation.ts';

const steps = 120;
const volumes = 6;
const bucketsByCopies = [1, 2, 3] as const;

/** Rejects if an acknowledged object is not found immediately. Returns counts of what happened. */
export async function liveThroughMoves(seed: number): Promise<Record<string, number>> {
  const history = new MovingHistory(await startMemoryStorage({ volumes, seed }), seededRandom(seed));
  await history.begin();
  for (let step = 0; step < steps; step++) await history.step();
  await history.end();
  return history.counts;
}

type Put = { readonly bucket: string; readonly key: string; readonly bytes: Uint8Array };

class MovingHistory {
  readonly counts: Record<string, number> = { put: 0, 'put on the move': 0, read: 0, draining: 0, moved: 0 };
  readonly #storage: MemoryStorage;
  readonly #random: Random;
  readonly #puts: Put[] = [];
  #drained: VolumeId | undefined;

  constructor(storage: MemoryStorage, random: Random) {
    this.#storage = storage;
    this.#random = random;
  }

  async begin(): Promise<void> {
    for (const copies of bucketsByCopies)
      await this.#storage.store.createBucket(nameOf(copies), { set: { copies, writeQuorum: copies } });
  }

  async step(): Promise<void> {
    const dice = this.#random.integer(12);
    if (dice < 5) await this.#put();
    else if (dice < 10) await this.#readOne();
    else if (dice === 10) await this.#swap();
    else await this.#move();
  }

  /** Reads everything during the moves and after them. */
  async end(): Promise<void> {
    for (const put of this.#puts) await this.#read(put);
    await this.#move();
    for (const put of this.#puts) await this.#read(put);
  }

  async #put(): Promise<void> {
    const bucket = nameOf(pick(this.#random, bucketsByCopies));
    const put = { bucket, key: `key ${this.#puts.length}`, bytes: this.#random.bytes(100) };
    await this.#storage.store.put(bucket, put.key, { body: bodyOf(put.bytes), headers: noHeaders });
    this.#count('put');
    if (this.#isMoving) this.#count('put on the move');
    this.#puts.push(put);
    await this.#read(put);
  }

  async #readOne(): Promise<void> {
    if (this.#puts.length > 0) await this.#read(pick(this.#random, this.#puts));
  }

  async #read({ bucket, key, bytes }: Put): Promise<void> {
    const found = await this.#storage.store
      .get(bucket, key)
      .then(readAll)
      .catch((error: unknown) => error);
    this.#count('read');
    if (found instanceof Uint8Array && Buffer.from(bytes).equals(found)) return;
    throw new Violation(`${bucket}/${key} was acknowledged, all volumes answer, and it reads as ${String(found)}`);
  }

  /** Drains a volume, or uses a drained one again, so that copysets change in both directions. */
  async #swap(): Promise<void> {
    const drained = this.#drained;
    const id = drained ?? pick(this.#random, this.#storage.registry.all()).entry.id;
    const state = drained === undefined ? 'draining' : 'active';
    this.#drained = drained === undefined ? id : undefined;
    await setVolumeState(this.#storage.kv, id, { state, reason: 'asked for' });
    for (const classId of replicaClasses) await this.#storage.repair.layouts.refresh(classId);
    this.#count(state);
  }

  async #move(): Promise<void> {
    // Reads continue between the steps, while partitions are only partly moved.
    await movePartitions(this.#storage.repair, () => this.#readOne());
    this.#count('moved');
  }

  get #isMoving(): boolean {
    return bucketsByCopies.some((classId) => (this.#storage.repair.layouts.known(classId)?.moving.size ?? 0) > 0);
  }

  #count(what: string): void {
    this.counts[what] = (this.counts[what] ?? 0) + 1;
  }
}

function nameOf(copies: number): string {
  return `copies-${copies}`;
}

if (import.meta.main) await liveThroughMoves(Number(process.argv[2] ?? 1));
