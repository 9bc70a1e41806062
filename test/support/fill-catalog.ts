/** Fills a catalog with many objects. Millions of PUT requests would take hours, so this commits their records. */

import { setTimeout as wait } from 'node:timers/promises';
import { present } from '../../src/base/assert.ts';
import { allDone } from '../../src/base/async/promises.ts';
import { steadyClock, systemClock } from '../../src/base/clock.ts';
import { Jobs } from '../../src/base/jobs/jobs.ts';
import { silentLog } from '../../src/base/observe/log.ts';
import { systemRandom } from '../../src/base/random.ts';
import type { BucketId } from '../../src/contracts/storage/ids.ts';
import { findBucket } from '../../src/store/catalog/buckets.ts';
import { undefinedIfAway } from '../../src/store/catalog/lease.ts';
import { trimChanges } from '../../src/store/catalog/positions.ts';
import { versionCodec, versionKey, versionsIn } from '../../src/store/catalog/records/version.ts';
import { collectRecords } from '../../src/store/catalog/stored.ts';
import { openOsDisk } from '../../src/store/disk/os/os-disk.ts';
import type { Kv, Put } from '../../src/store/kv/kv.ts';
import { type OpenCatalog, openCatalog } from '../../src/store/startup/catalog/open-catalog.ts';
import { readStoreDirectory } from '../../src/store/startup/directory/open-directory.ts';
import { formatWhole } from './statistics.ts';

export type Filling = {
  /** The bucket must have an object below `real/`. The new objects share the blocks of those. */
  readonly bucket: string;
  readonly objects: number;
  /** By default, `keyAt` names the objects. */
  readonly keyOf?: (number: number) => string;
};

export const topFolder = 'data/';
/** Each of these commits has a hundred objects, so the log is about as long as that of a running store. */
export const keptCommits = 1_000;
const keysPerFolder = 100;
const writers = 16;
const trimEveryObjects = 250_000;
const maxAttempts = 30;

/** The keys are in numbered folders of a hundred objects, and sort like their numbers. */
export function keyAt(number: number): string {
  const folder = String(Math.floor(number / keysPerFolder)).padStart(7, '0');
  return `${topFolder}${folder}/${String(number % keysPerFolder).padStart(5, '0')}.bin`;
}

export async function fillCatalog(kv: Kv, { bucket, objects, keyOf }: Filling, signal: AbortSignal): Promise<void> {
  const { id } = (await findBucket(kv, bucket, { signal })).record;
  await commitAll(kv, await multiplier(kv, id, keyOf), objects, signal);
}

/** Fills the catalog of a single server that is stopped. */
export async function fillStoppedCatalog(directory: string, filling: Filling, signal: AbortSignal): Promise<void> {
  const catalog = await openStoppedCatalog(directory);
  try {
    await fillCatalog(catalog.kv, filling, signal);
  } finally {
    await catalog.close();
  }
}

export async function openStoppedCatalog(directory: string): Promise<OpenCatalog> {
  const environment = { clock: steadyClock(systemClock), random: systemRandom, log: silentLog };
  const store = await readStoreDirectory({ home: openOsDisk(directory), path: directory, ...environment });
  const folder = `${directory}/catalog`;
  const opened = { directory: store, folder, jobs: new Jobs(systemClock), waitsForJournals: false, ...environment };
  return openCatalog(opened);
}

/** Returns a function that makes the record of an object from one of those below `real/`. */
export async function multiplier(kv: Kv, bucketId: BucketId, keyOf = keyAt): Promise<(number: number) => Put> {
  const models = await collectRecords(kv, versionCodec, versionsIn(bucketId, 'real/'));
  return (number) => {
    const version = { ...present(models[number % models.length], 'a real object'), key: keyOf(number) };
    return { key: versionKey(bucketId, version), value: versionCodec.encode(version) };
  };
}

/** Commits the records numbered from 0 to `objects - 1`, and trims the change log as a server would. */
export async function commitAll(
  kv: Kv,
  putOf: (number: number) => Put,
  objects: number,
  signal: AbortSignal,
): Promise<void> {
  let next = 0;
  const writeUpTo = async (end: number) => {
    while (next < end) {
      const put = Array.from({ length: Math.min(kv.limits.maxOpsPerCommit, end - next) }, () => putOf(next++));
      for (let attempt = 1; !(await kv.commit({ put }, { signal }).catch(undefinedIfAway)); attempt++) {
        if (attempt === maxAttempts) throw new Error('the catalog has stopped answering');
        await wait(1_000, undefined, { signal });
      }
    }
  };
  const startedMs = performance.now();
  while (next < objects) {
    const end = Math.min(objects, next + trimEveryObjects);
    await allDone(Array.from({ length: writers }, () => writeUpTo(end)));
    await trimChanges(kv, keptCommits, { signal }).catch(undefinedIfAway);
    const rate = formatWhole((1000 * next) / (performance.now() - startedMs));
    console.error(`${formatWhole(next)} of ${formatWhole(objects)} objects, ${rate}/s`);
  }
}
