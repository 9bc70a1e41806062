/**
 * Compares direct writes with buffered writes. The same puts go to two volumes, one of which has direct I/O disabled.
 * Run it with `npm run bench -- direct-writes [--dir PATH]`. It prints medians; the CPU time includes all
 * threads and the kernel. Nothing is deleted, so buffered writes always use new page cache memory, as in a growing
 * store.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { systemClock } from '../../src/base/clock.ts';
import type { StoreId } from '../../src/base/ids.ts';
import { seededRandom, systemRandom } from '../../src/base/random.ts';
import type { Disk } from '../../src/store/disk/disk.ts';
import { withoutDirect } from '../../src/store/disk/faults/without-direct.ts';
import { openOsDisk } from '../../src/store/disk/os/os-disk.ts';
import { createFileVolume, openFileVolume } from '../../src/store/volume/file/open-file-volume.ts';
import { type SealedBlock, sealBlock } from '../../src/store/volume/stored-form.ts';
import type { Volume } from '../../src/store/volume/volume.ts';
import { commonOptions, optionsOrExit } from '../command-line.ts';
import { median } from '../statistics.ts';

type Load = { readonly blockBytes: number; readonly atOnce: number; readonly totalBytes: number };

const loads: readonly Load[] = [
  { blockBytes: 4096, atOnce: 64, totalBytes: 2 ** 26 },
  { blockBytes: 128 * 1024, atOnce: 8, totalBytes: 2 ** 27 },
  { blockBytes: 2 ** 20, atOnce: 8, totalBytes: 2 ** 28 },
  { blockBytes: 2 ** 23, atOnce: 8, totalBytes: 2 ** 28 },
];
const repeats = 7;

type Cost = { readonly megabytesPerSecond: number; readonly cpuSecondsPerGigabyte: number };
type Name = 'buffered' | 'direct';

/**
 * Creates the blocks for one round. They differ in every round, so that no put finds its block already present. They
 * are sealed in advance, because hashing is not part of the volume's work.
 */
function makeBlocks({ blockBytes, totalBytes }: Load, round: number): SealedBlock[] {
  const pattern = seededRandom(1).bytes(4096);
  return Array.from({ length: totalBytes / blockBytes }, (_, number) => {
    const payload = Buffer.alloc(blockBytes, pattern);
    payload.writeUInt32LE(number, 0);
    payload.writeUInt32LE(round, 4);
    return sealBlock([payload], 3);
  });
}

/** Runs `work` for all items, with `atOnce` calls running at any time. */
async function forAll<T>(items: readonly T[], atOnce: number, work: (item: T) => Promise<unknown>): Promise<void> {
  const rest = items.values();
  const worker = async () => {
    for (const item of rest) await work(item);
  };
  await Promise.all(Array.from({ length: atOnce }, worker));
}

async function newFileVolume(disk: Disk): Promise<Volume> {
  const storeId = '0000000000000001' as StoreId;
  await createFileVolume({ disk, storeId, clock: systemClock, random: systemRandom });
  return openFileVolume({ disk, storeId, clock: systemClock });
}

async function putAll(volume: Volume, blocks: readonly SealedBlock[], { atOnce, totalBytes }: Load): Promise<Cost> {
  const before = process.cpuUsage();
  const startedMs = systemClock.monotonicMs();
  await forAll(blocks, atOnce, (block) => volume.put(block));
  const ms = systemClock.monotonicMs() - startedMs;
  const { user, system } = process.cpuUsage(before);
  return {
    megabytesPerSecond: totalBytes / 1e3 / ms,
    cpuSecondsPerGigabyte: (user + system) / 1e6 / (totalBytes / 1e9),
  };
}

/** Measures both volumes once. Their order alternates from round to round. */
async function playRound(volumes: Readonly<Record<Name, Volume>>, load: Load, round: number) {
  const blocks = makeBlocks(load, round);
  const costs = {} as Record<Name, Cost>;
  const order: readonly Name[] = round % 2 === 0 ? ['buffered', 'direct'] : ['direct', 'buffered'];
  for (const name of order) costs[name] = await putAll(volumes[name], blocks, load);
  return costs;
}

function lineOf({ blockBytes, atOnce }: Load, rounds: readonly Readonly<Record<Name, Cost>>[]): string {
  const speedUps = rounds.map(({ buffered, direct }) => direct.megabytesPerSecond / buffered.megabytesPerSecond);
  const of = (name: Name) => {
    const speed = median(rounds.map((costs) => costs[name].megabytesPerSecond)).toFixed(0);
    const cpu = median(rounds.map((costs) => costs[name].cpuSecondsPerGigabyte)).toFixed(2);
    return `${name} ${speed} MB/s, ${cpu} CPU s/GB`;
  };
  const load = `${blockBytes} bytes, ${atOnce} at once`;
  return `${load}: ${median(speedUps).toFixed(2)} times as fast directly (${of('buffered')}; ${of('direct')})\n`;
}

if (import.meta.main) {
  const { dir } = optionsOrExit((args) => parseArgs({ args, options: { dir: commonOptions.dir } }).values);
  const directory = await mkdtemp(join(dir, 'copyset-bench-'));
  const buffered = await newFileVolume(withoutDirect(openOsDisk(join(directory, 'buffered'))));
  const direct = await newFileVolume(openOsDisk(join(directory, 'direct')));
  for (const load of loads) {
    const rounds: Record<Name, Cost>[] = [];
    for (let round = 0; round < repeats; round++) rounds.push(await playRound({ buffered, direct }, load, round));
    process.stdout.write(lineOf(load, rounds));
  }
  await Promise.all([buffered.close(), direct.close()]);
  await rm(directory, { recursive: true });
}
