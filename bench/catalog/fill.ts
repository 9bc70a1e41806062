/**
 * Fills a catalog with many keys. Millions of PUT requests would take hours, so the versions are committed directly,
 * with the same function that ends a PUT. Records, change log, journals and database are those of the product; the
 * objects have no blocks.
 */

import { nameOfDigest } from '../../src/base/block-name.ts';
import { hex } from '../../src/base/bytes.ts';
import { steadyClock, systemClock } from '../../src/base/clock.ts';
import { Jobs } from '../../src/base/jobs/jobs.ts';
import { silentLog } from '../../src/base/observe/log.ts';
import { systemRandom } from '../../src/base/random.ts';
import { findBucket } from '../../src/store/catalog/buckets.ts';
import { epochKey } from '../../src/store/catalog/records/layout-entry.ts';
import { versionCodec, versionKey } from '../../src/store/catalog/records/version.ts';
import { continueStamps } from '../../src/store/catalog/stamps.ts';
import { type NewVersion, putVersion } from '../../src/store/catalog/versions.ts';
import { openOsDisk } from '../../src/store/disk/os/os-disk.ts';
import type { Kv } from '../../src/store/kv/kv.ts';
import { newVersion } from '../../src/store/object/objects.ts';
import { type OpenCatalog, openCatalog } from '../../src/store/startup/catalog/open-catalog.ts';
import { readStoreDirectory } from '../../src/store/startup/directory/open-directory.ts';
import { bucket as bucketName } from '../load/endpoint.ts';
import { keyAt } from './keys.ts';

export type Filling = {
  /** The range of key numbers; `to` is excluded. */
  readonly from: number;
  readonly to: number;
  readonly copies: number;
  /** Many versions share a commit. That is much faster, but says nothing about the speed of writes. */
  readonly isBatched?: boolean;
  /** Names the keys of a batched filling. By default they are in folders of a hundred. */
  readonly keyOf?: (number: number) => string;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
};

const writers = 64;
const inFlight = 512;
/**
 * The product trims the change log once a minute and keeps this many changes. Here it is trimmed after this many
 * writes.
 */
const keptChanges = 100_000;
const printEveryMs = 5_000;
const objectBytes = 1234;

/** Fills the catalog of an initialized store that no server uses. Returns the keys written per second. */
export async function fillCatalog(directory: string, filling: Filling): Promise<number> {
  const catalog = await openStoppedCatalog(directory);
  try {
    return await putAll(catalog.kv, filling);
  } finally {
    await catalog.close();
  }
}

export async function openStoppedCatalog(directory: string): Promise<OpenCatalog> {
  const room = { clock: steadyClock(systemClock), random: systemRandom, log: silentLog };
  const store = await readStoreDirectory({ home: openOsDisk(directory), path: directory, ...room });
  const folder = `${directory}/catalog`;
  const opened = { directory: store, folder, jobs: new Jobs(systemClock), waitsForJournals: false, ...room };
  return openCatalog(opened);
}

async function putAll(kv: Kv, filling: Filling): Promise<number> {
  const { from, to, copies, print, signal, keyOf = keyAt } = filling;
  const bucket = await findBucket(kv, bucketName, { signal });
  const epoch = await kv.get(epochKey(copies), { signal });
  if (epoch === undefined) throw new Error('the store has no layout yet: put an object into it first');
  const guard = { classId: copies, epoch: epoch.value };
  const stamps = await continueStamps(kv, systemClock, { signal });
  const startedMs = performance.now();
  const progress = new Progress(to - from, print);
  const numbers = interleaved(from, to);
  const write = async () => {
    for (const number of numbers) {
      const outcome = await putVersion(kv, { bucket, version: versionAt(number, copies), stamps, guard }, { signal });
      if (outcome.kind !== 'committed') throw new Error(`a version was not committed: ${outcome.kind}`);
      if (progress.count() % keptChanges === 0) await trim(kv);
    }
  };
  let next = from;
  const writeBatches = async () => {
    while (next < to) {
      const put = Array.from({ length: Math.min(to - next, kv.limits.maxOpsPerCommit) }, () => {
        const number = next++;
        const version = { ...versionAt(number, copies), key: keyOf(number), ...stamps.next(), site: 0, isNull: true };
        progress.count();
        return { key: versionKey(bucket.record.id, version), value: versionCodec.encode(version) };
      });
      await kv.commit({ put }, { signal });
    }
  };
  const isBatched = filling.isBatched === true;
  await Promise.all(isBatched ? Array.from({ length: 8 }, writeBatches) : Array.from({ length: inFlight }, write));
  await trim(kv);
  return Math.round((to - from) / ((performance.now() - startedMs) / 1000));
}

/** The numbers in an order as if many clients uploaded a folder each, at the same time. */
function* interleaved(from: number, to: number): Generator<number> {
  const each = Math.ceil((to - from) / writers);
  for (let step = 0; step < each; step++) {
    for (let number = from + step; number < to; number += each) yield number;
  }
}

/** The record that a PUT of a small object creates. */
export function versionAt(number: number, classId: number): NewVersion {
  const digest = systemRandom.bytes(32);
  const block = { name: nameOfDigest(digest), bytes: objectBytes };
  const headers = { contentType: 'application/octet-stream', metadata: {} };
  const content = { classId, blocks: [block] };
  const etag = hex(digest.subarray(0, 16));
  return newVersion(keyAt(number), { headers }, { content, bytes: objectBytes, etag, checksum: undefined });
}

async function trim(kv: Kv): Promise<void> {
  const { revision } = await kv.status();
  if (revision > keptChanges) await kv.trim(revision - keptChanges);
}

class Progress {
  readonly #all: number;
  readonly #print: (line: string) => void;
  readonly #startedMs = performance.now();
  #done = 0;
  #printedMs = performance.now();

  constructor(all: number, print: (line: string) => void) {
    this.#all = all;
    this.#print = print;
  }

  /** Returns the number of finished keys. */
  count(): number {
    this.#done += 1;
    const nowMs = performance.now();
    if (nowMs > this.#printedMs + printEveryMs) {
      this.#printedMs = nowMs;
      const perSecond = Math.round(this.#done / ((nowMs - this.#startedMs) / 1000));
      this.#print(`${this.#done} of ${this.#all} keys, ${perSecond}/s`);
    }
    return this.#done;
  }
}
