/**
 * A device that hangs is worse than one that fails, because no call returns an error. Here all calls to one of four
 * volumes hang in the kernel, while the longest response times of clients are measured.
 */
import { readdir, readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import type { JobProgress, VolumeCondition } from '../../../src/contracts/admin/contract.ts';
import { type DevProcess, launchDev, startDev } from '../../support/dev-process.ts';
import { HangingDirectory } from '../../support/mounts.ts';
import { KnownObjects } from './known-objects.ts';

type Waits = { readonly requests: number; readonly medianMs: number; readonly p99Ms: number };
export type HangReport = { readonly puts: Waits; readonly gets: Waits; readonly heldThreads: number };

/** A store in `folder` whose second volume can hang. That volume also has a journal. */
export class HangingStore {
  readonly objects: KnownObjects;
  readonly volume: HangingDirectory;
  readonly #folder: string;

  private constructor(folder: string, objects: KnownObjects, volume: HangingDirectory) {
    this.#folder = folder;
    this.objects = objects;
    this.volume = volume;
  }

  static async begin(folder: string): Promise<HangingStore> {
    await using made = new AsyncDisposableStack();
    const volume = made.use(await HangingDirectory.mount(`${folder}/behind`, `${folder}/store/volumes/v2`));
    const objects = await KnownObjects.begin(await startDev(`${folder}/store`, '--lost-after', '10min'));
    made.move();
    return new HangingStore(folder, objects, volume);
  }

  /** Restarts the server. */
  async restart(): Promise<HangingStore> {
    return new HangingStore(
      this.#folder,
      this.objects.on(await startDev(`${this.#folder}/store`, '--lost-after', '10min')),
      this.volume,
    );
  }

  /**
   * Stops a server that is starting and waits for the volume. Returns the milliseconds until it reported that it is
   * stopping. Hanging calls keep the process alive until they return or a second signal arrives.
   */
  async stopWhileStarting(): Promise<number> {
    const program = launchDev(`${this.#folder}/store`, []);
    await expect.poll(() => heldThreads(program.pid), { timeout: 30_000 }).toBeGreaterThan(0);
    const before = performance.now();
    program.signal('SIGTERM');
    await expect.poll(() => program.err, { timeout: 30_000 }).toContain('stopped before the store was ready');
    const stoppedMs = performance.now() - before;
    await sleep(1_000);
    program.signal('SIGTERM');
    expect(await program.ended).toBeNull();
    return stoppedMs;
  }

  /** Makes the volume hang for this time while clients write and read. */
  async hangFor(ms: number): Promise<HangReport> {
    const before = this.objects.keys;
    const until = performance.now() + ms;
    this.volume.hang();
    const [puts, gets, threads] = await Promise.all([
      this.#clients(2, until, () => this.objects.put(1, 100_000)),
      this.#clients(2, until, (round) => this.objects.read(before[round % before.length] as string)),
      maxHeld(this.objects.dev, until),
    ]);
    this.volume.goOn();
    return { puts: waitsOf(puts), gets: waitsOf(gets), heldThreads: threads };
  }

  /** Waits until `status` shows this state for the volume. */
  async statusOf(state: VolumeCondition): Promise<void> {
    await this.objects.waitForStatus(({ volumes }) => volumes[1]?.state === state);
  }

  /** Returns the result of one scrub. */
  async scrub(): Promise<JobProgress | undefined> {
    const told = await Array.fromAsync(connectAdmin(`${this.#folder}/store`).scrub({}));
    const last = told.at(-1);
    return last && { ...last, findings: told.flatMap(({ findings }) => findings ?? []) };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.volume.goOn();
    await this.objects[Symbol.asyncDispose]();
    await this.volume[Symbol.asyncDispose]();
  }

  async #clients(count: number, until: number, request: (round: number) => Promise<void>): Promise<number[]> {
    const waits: number[] = [];
    const client = async (number: number) => {
      for (let round = number; performance.now() < until; round += count) {
        const startedMs = performance.now();
        await request(round);
        waits.push(performance.now() - startedMs);
        await sleep(20);
      }
    };
    await Promise.all(Array.from({ length: count }, (_, number) => client(number)));
    return waits;
  }
}

/** Clients must be able to use the other volumes, and some threads must stay free for them. */
export function expectFastRequests({ puts, gets, heldThreads }: HangReport): void {
  for (const { requests, p99Ms } of [puts, gets]) {
    expect(requests).toBeGreaterThan(20);
    expect(p99Ms).toBeLessThan(2_000);
  }
  expect(heldThreads).toBeGreaterThan(0);
  expect(heldThreads).toBeLessThan(16);
}

function waitsOf(waits: readonly number[]): Waits {
  const sorted = waits.toSorted((left, right) => left - right);
  const at = (share: number) => Math.round(sorted[Math.floor((sorted.length - 1) * share)] ?? Number.NaN);
  return { requests: sorted.length, medianMs: at(0.5), p99Ms: at(0.99) };
}

/** The largest number of server threads that were blocked by the volume at the same time. */
async function maxHeld({ ready }: DevProcess, until: number): Promise<number> {
  let most = 0;
  for (; performance.now() < until; await sleep(500)) most = Math.max(most, await heldThreads(ready.pid));
  return most;
}

/** The threads that wait in the kernel for the file system process. */
async function heldThreads(pid: number): Promise<number> {
  const tasks = await readdir(`/proc/${pid}/task`);
  const places = await Promise.all(
    tasks.map((task) => readFile(`/proc/${pid}/task/${task}/wchan`, 'utf8').catch(String)),
  );
  return places.filter((place) => /request_wait_answer|fuse/.test(place)).length;
}
