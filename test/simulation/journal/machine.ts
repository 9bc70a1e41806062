/** A store on simulated disks with a virtual clock, for tests of single failures. */
import { present } from '../../../src/base/assert.ts';
import { utf8 } from '../../../src/base/bytes.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { newId, type StoreId, type VolumeId } from '../../../src/contracts/storage/ids.ts';
import type { JournalPlace } from '../../../src/store/kv/journal/files.ts';
import { type JournaledKv, openJournaledKv } from '../../../src/store/kv/journal/journaled-kv.ts';
import type { JournaledKvOptions, JournalLimits } from '../../../src/store/kv/journal/options.ts';
import type { CommitResult, Kv } from '../../../src/store/kv/kv.ts';
import { MemoryKv, MemoryKvFile } from '../../../src/store/kv/memory/memory-kv.ts';
import { SimulatedDisk } from './simulated-disk.ts';
import { VirtualTime } from './virtual-clock.ts';

const patienceMs = 3_600_000;

export class Machine {
  readonly random = seededRandom(1);
  readonly time = new VirtualTime();
  readonly storeId = newId<StoreId>(this.random);
  readonly disks: readonly SimulatedDisk[];
  readonly ids: readonly VolumeId[];
  readonly #limits: Partial<JournalLimits>;
  #process = this.time.clock();
  file = new MemoryKvFile('first');

  constructor(disks: number, limits: Partial<JournalLimits> = {}) {
    this.disks = Array.from(
      { length: disks },
      (_, at) => new SimulatedDisk(`/disk${at}`, { seed: at, rates: {}, defects: {} }),
    );
    this.ids = this.disks.map(() => newId<VolumeId>(this.random));
    this.#limits = { reserveBytes: 0, ...limits };
  }

  get clock() {
    return this.#process.clock;
  }

  disk(at: number): SimulatedDisk {
    return present(this.disks[at], `disk ${at}`);
  }

  place(at: number): JournalPlace {
    return { id: present(this.ids[at], `disk ${at}`), disk: this.disk(at).mount(this.clock), domain: `domain ${at}` };
  }

  /** The places on the first `places` disks; by default on all. */
  places(places = this.disks.length): JournalPlace[] {
    return this.disks.slice(0, places).map((_, at) => this.place(at));
  }

  open(options: Partial<JournaledKvOptions> = {}): Promise<JournaledKv> {
    const { random, clock, storeId } = this;
    const inner = options.inner ?? new MemoryKv({ random, file: this.file });
    const given = { journals: this.places(), storeId, clock, random, ...options, inner };
    return this.until(openJournaledKv({ ...given, limits: { ...this.#limits, ...options.limits } }));
  }

  /** Kills the processes of this machine. */
  crash(): void {
    this.#stop();
    for (const disk of this.disks) disk.crash();
  }

  /** Like `crash`, but unsynced writes may be lost or incomplete. */
  cutPower(seed: number): void {
    this.#stop();
    for (const disk of this.disks) disk.powerCut(seededRandom(seed));
    this.file.rollbackTo(0);
  }

  #stop(): void {
    this.#process.stop();
    this.#process = this.time.clock();
    this.file = this.file.clone();
  }

  loseCatalog(): void {
    this.file = new MemoryKvFile('another');
  }

  until<T>(promise: Promise<T>): Promise<T> {
    return this.time.until(promise, patienceMs);
  }

  /** Advances the clock until the condition is true. */
  async untilTrue(condition: () => boolean): Promise<void> {
    for (let steps = 0; !condition(); steps++) {
      if (steps > 10_000) throw new Error('it never became true');
      await this.time.step();
    }
  }

  async put(kv: Kv, key: string, value = 'value'): Promise<CommitResult> {
    return this.until(kv.commit({ put: [{ key: utf8(key), value: utf8(value) }] }));
  }
}

/** All keys as text. */
export async function keysOf(kv: Kv): Promise<string[]> {
  const { entries } = await kv.range({ from: utf8(''), limit: 10_000 });
  return entries.map(({ key }) => Buffer.from(key).toString());
}

export function statesOf(kv: JournaledKv): string[] {
  return kv.journalStatus().places.map(({ state }) => state);
}
