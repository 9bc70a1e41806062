/**
 * Everything that outlives a process: volumes, database files and time. After a kill or a power cut, the next process
 * finds them in that state.
 */
import { FaultSchedule } from '../../../src/base/fault-schedule.ts';
import { pick, type Random, seededRandom } from '../../../src/base/random.ts';
import { newId, type StoreId } from '../../../src/contracts/storage/ids.ts';
import { MemoryKvFile } from '../../../src/store/kv/memory/memory-kv.ts';
import { SimTime } from '../../support/sim-clock.ts';
import { catalogRates, databaseRates } from './rates.ts';
import type { SimDisk } from './sim-disk.ts';
import { makeSlot, type Slot } from './slot.ts';

/** Two volumes per device, so that failure domains matter. */
const firstDevices: readonly string[] = ['d1', 'd2', 'd3', 'd4', 'd5', 'd5'];

export class Machine {
  readonly time = new SimTime();
  /** Randomness for everything except the workload. */
  readonly random: Random;
  readonly storeId: StoreId;
  readonly slots: Slot[] = [];
  readonly catalogTroubles: FaultSchedule;
  readonly databaseTroubles: FaultSchedule;
  database: MemoryKvFile;
  /** A store was created here before, so an empty catalog means that the catalog was lost. */
  isInitialised = false;

  constructor(seed: number) {
    this.random = seededRandom(seed);
    this.storeId = newId<StoreId>(this.random);
    this.database = new MemoryKvFile(newId(this.random));
    this.catalogTroubles = new FaultSchedule({ seed: seed * 2, rates: catalogRates, maxDelayMs: 200 });
    this.databaseTroubles = new FaultSchedule({ seed: seed * 2 + 1, rates: databaseRates, maxDelayMs: 200 });
    this.calm();
  }

  async makeFirstSlots(): Promise<void> {
    for (const device of firstDevices) await this.addSlot(device);
  }

  async addSlot(device: string): Promise<Slot> {
    const slot = await makeSlot({
      number: this.slots.length + 1,
      device,
      storeId: this.storeId,
      clock: this.time.clock(),
      random: this.random,
    });
    this.slots.push(slot);
    return slot;
  }

  /** The processes are gone; everything they wrote remains. */
  crash(): void {
    for (const disk of this.#disks()) disk.crash();
  }

  /** Unsynced data may be lost, partly written or complete, also in the database. */
  cutPower(): void {
    for (const disk of this.#disks()) disk.cutPower(this.random);
    this.database.rollbackTo(pick(this.random, this.database.survivingRevisions));
  }

  loseDatabase(): void {
    this.database = new MemoryKvFile(newId(this.random));
  }

  /** Ends all faults and hung calls. */
  calm(): void {
    for (const { schedule } of this.troubles()) schedule.pause();
    this.release();
  }

  /** Enables temporary faults on all disks, and damage only on the given device. */
  trouble(device?: string): void {
    this.catalogTroubles.resume();
    this.databaseTroubles.resume();
    for (const { device: own, blocks, journal } of this.slots) {
      blocks.troubles.passing.resume();
      journal.troubles.passing.resume();
      if (own !== device) continue;
      blocks.troubles.damaging.resume();
      journal.troubles.damaging.resume();
    }
  }

  /** Ends hung calls. */
  release(): void {
    for (const { schedule } of this.troubles()) schedule.release();
  }

  /** All fault schedules with their places. */
  troubles(): { readonly where: string; readonly schedule: FaultSchedule }[] {
    const ofDisk = (where: string, { troubles }: SimDisk) =>
      [troubles.passing, troubles.damaging].map((schedule) => ({ where, schedule }));
    return [
      { where: 'catalog', schedule: this.catalogTroubles },
      { where: 'database', schedule: this.databaseTroubles },
      ...this.slots.flatMap(({ blocks, journal }) => [...ofDisk('volume', blocks), ...ofDisk('journal', journal)]),
    ];
  }

  #disks() {
    return this.slots.flatMap(({ blocks, journal }) => [blocks, journal]);
  }
}
