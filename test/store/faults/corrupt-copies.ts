/**
 * Simulates disks that return wrong data. Copies are corrupted on disk in different ways while the server runs, in up
 * to all but one copy of each block. Tests check responses, scrub results and repairs from outside.
 */
import { readdir, stat, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { type Random, seededRandom, shuffled } from '../../../src/base/random.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { type DevProcess, startDev } from '../../support/dev-process.ts';
import {
  type CopyOnDisk,
  copiesOn,
  flipByte,
  isIntact,
  readStored,
  writeStored,
} from '../../support/segment-frames.ts';
import { bucket, KnownObjects } from './known-objects.ts';

export type Scale = {
  /** The number of blocks to corrupt in each round. */
  readonly blocks: number;
  readonly seed: number;
};

/** `swap` exchanges two copies on one volume, so both are wrong. */
const corruptions = ['flip', 'truncate', 'zero', 'swap'] as const;
type Harm = (typeof corruptions)[number];

type Copy = CopyOnDisk & { readonly volume: string; readonly block: string };
/** `volume block` for each corrupt copy. */
export type CorruptCopies = ReadonlySet<string>;

const copies = 3;
const quietMs = 1_000;
/** Packed into a segment, slightly more than a chunk, and larger. */
const sizes = [900, 4_000, 70_000, 200_000];

/** A store with slightly more objects than blocks to corrupt. One object has a manifest. */
export class CorruptStore {
  readonly #folder: string;
  readonly #random: Random;
  objects: KnownObjects;

  private constructor(folder: string, objects: KnownObjects, random: Random) {
    this.#folder = folder;
    this.objects = objects;
    this.#random = random;
  }

  static async begin(folder: string, { blocks, seed }: Scale): Promise<CorruptStore> {
    const objects = await KnownObjects.begin(await start(folder));
    for (const bytes of sizes) await objects.put(Math.ceil((blocks * 1.2) / sizes.length), bytes);
    await objects.put(1, 18 * 2 ** 20);
    return new CorruptStore(folder, objects, seededRandom(seed));
  }

  /** Restarts the server, so that its caches are empty. */
  async restart(): Promise<void> {
    expect(await this.objects.dev.end()).toBe(0);
    this.objects = this.objects.on(await start(this.#folder));
  }

  /** Corrupts this many blocks, each in one way and in up to all but one copy. */
  async corrupt(blocks: number): Promise<CorruptCopies> {
    const corrupted = new Set<string>();
    const all = await this.#copies();
    const targets = shuffled(this.#random, [...Map.groupBy(all, ({ block }) => block).values()]).slice(0, blocks);
    const chosen = targets.flatMap((target) =>
      shuffled(this.#random, target).slice(0, 1 + this.#random.integer(copies - 1)),
    );
    const swapped = new Map<string, Copy>();
    for (const [at, copy] of chosen.entries()) {
      const corrupt = corruptions[at % corruptions.length] as Harm;
      if (corrupt !== 'swap') await this.#spoil(copy, corrupt);
      else await this.#swap(copy, swapped);
      corrupted.add(nameOf(copy));
    }
    for (const copy of swapped.values()) await this.#spoil(copy, 'flip'); // copies that found no partner to swap with
    return corrupted;
  }

  /**
   * Corrupts the same chunk in all copies of one block of the object; `which` counts as in `object locations`. Returns
   * a function that restores one copy. If different chunks were corrupt, the copies could complement each other.
   */
  async corruptAll(key: string, which: number): Promise<() => Promise<void>> {
    const described = await Array.fromAsync(connectAdmin(this.#folder).objectLocations({ bucket, key }));
    const all = (await this.#copies()).filter(({ block }) => block === described[which]?.block);
    const [one] = all as [Copy, ...Copy[]];
    const good = await readStored(one);
    const at = this.#random.integer(one.payloadBytes);
    for (const copy of all) await flipByte(copy, at);
    return () => writeStored(one, good);
  }

  /** Removes the second half of a segment file. */
  async cutSegment(): Promise<void> {
    const [copy] = await this.#copies();
    await truncate(copy?.segment as string, Math.floor((await stat(copy?.segment as string)).size / 2));
  }

  /** Returns every copy that the scrub found, named as in `corrupt`. */
  async scrub(): Promise<CorruptCopies> {
    const found = new Set<string>();
    for await (const { state, findings = [], error } of connectAdmin(this.#folder).scrub({})) {
      for (const { where } of findings) found.add(where.replace(/^volume (\w+), block (\w+)$/, '$1 $2'));
      expect([state, error]).not.toContain('failed');
    }
    return found;
  }

  /** Checks the files: every block has all copies, and each is correct. */
  async expectAllCopies(): Promise<number> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#checkCopies();
      } catch (error) {
        // The running server may compact a segment after it has been listed. Its copies are then in another one.
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT' || attempt === 10) throw error;
      }
    }
  }

  async #checkCopies(): Promise<number> {
    const all = await this.#copies();
    for (const copy of all) expect(await isIntact(copy.block, copy), nameOf(copy)).toBe(true);
    const byBlock = Map.groupBy(all, ({ block }) => block);
    for (const [block, held] of byBlock) expect(held.length, block).toBe(copies);
    return byBlock.size;
  }

  /** Waits until no background work changes the store. */
  async waitUntilIdle(): Promise<void> {
    await this.objects.waitForStatus(
      ({ jobs, underReplicatedBlocks }) => jobs.length === 0 && underReplicatedBlocks === 0,
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.objects[Symbol.asyncDispose]();
  }

  /** Waits for compaction to end, because it moves copies. */
  async #copies(): Promise<Copy[]> {
    await this.#quiet();
    const volumes = this.objects.dev.ready.volumes;
    const found = await Promise.all(
      volumes.map(async ({ id, path }) =>
        [...(await copiesOn(path))].map(([block, copy]) => ({ ...copy, block, volume: id })),
      ),
    );
    return found.flat().sort((left, right) => (nameOf(left) < nameOf(right) ? -1 : 1));
  }

  async #quiet(): Promise<void> {
    let before = '';
    for (let now = await this.#segments(); now !== before; now = await this.#segments()) {
      before = now;
      await sleep(quietMs);
    }
  }

  /** The names and sizes of all files with copies. */
  async #segments(): Promise<string> {
    const paths = this.objects.dev.ready.volumes.map(({ path }) => join(path, 'segments'));
    const lines = paths.map(async (path) => {
      const names = (await readdir(path)).filter((name) => name.endsWith('.seg'));
      const sizes = await Promise.all(names.map((name) => stat(join(path, name)).catch(() => undefined)));
      return names.map((name, at) => `${path} ${name} ${sizes[at]?.size}`);
    });
    return (await Promise.all(lines)).flat().join('\n');
  }

  async #spoil(copy: Copy, corrupt: Exclude<Harm, 'swap'>): Promise<void> {
    const bytes = await readStored(copy);
    const at = this.#random.integer(bytes.byteLength);
    if (corrupt === 'zero') bytes.fill(0);
    else if (corrupt === 'truncate') bytes.fill(0, Math.min(at, bytes.byteLength - 32));
    else bytes[at] = (bytes[at] as number) ^ (1 << this.#random.integer(8));
    await writeStored(copy, bytes);
  }

  /** Swaps the copy with the previous one of the same length on the same volume. Without one, it waits for the next. */
  async #swap(copy: Copy, waiting: Map<string, Copy>): Promise<void> {
    const place = `${copy.volume} ${copy.payloadBytes}`;
    const other = waiting.get(place);
    if (other === undefined) return void waiting.set(place, copy);
    waiting.delete(place);
    const [mine, theirs] = [await readStored(copy), await readStored(other)];
    await writeStored(copy, theirs);
    await writeStored(other, mine);
  }
}

/** Nothing else was found. A repair reads all copies of a block, often before the scrub gets to them. */
export function expectFound(found: CorruptCopies, corrupted: CorruptCopies): void {
  expect([...found].filter((copy) => !corrupted.has(copy))).toEqual([]);
  expect(found.size).toBeGreaterThan(corrupted.size / 10);
}

function start(folder: string): Promise<DevProcess> {
  return startDev(folder, '--block-bytes', '1MiB', '--scrub-period', '365d', '--auto-drain', 'off');
}

function nameOf({ volume, block }: Copy): string {
  return `${volume} ${block}`;
}
