/**
 * The measurements of one replicator. Times run from the first write until the target has the last object. For a
 * replicator that must be started, they begin when the source has all objects.
 */
import { dirname } from 'node:path/posix';
import { setTimeout as wait } from 'node:timers/promises';
import { KiB, MiB } from '../../src/base/units.ts';
import { S3Client } from '../../test/support/client.ts';
import { bytesOf } from '../../test/support/load/content.ts';
import type { SlowLink } from '../../test/support/slow-link.ts';
import { bucket } from '../load/endpoint.ts';
import type { Replicator } from './replicators.ts';

export type Sizes = { readonly largeObjects: number; readonly smallObjects: number; readonly lagSamples: number };

export type Measured = {
  readonly largeBytesPerSecond: number;
  readonly smallPerSecond: number;
  /** The rate at which the source accepted the small objects. */
  readonly sourcePerSecond: number;
  /** The time from the last write of a small object until the target had all of them. */
  readonly smallBacklogMs: number;
  readonly lagsMs: readonly number[];
  /** The bytes that crossed the link in both directions. */
  readonly copyBytes: number;
  readonly renameBytes: number;
};

const partBytes = 8 * MiB;
export const largeBytes = 8 * partBytes;
export const smallBytes = 4 * KiB;
const smallWriters = 32;
const maxWaitMs = 180_000;

type Ends = { readonly source: S3Client; readonly target: S3Client; readonly sync: Replicator['sync'] };

export async function measure(replicator: Replicator, link: SlowLink, sizes: Sizes): Promise<Measured> {
  using source = new S3Client(replicator.source);
  using target = new S3Client(replicator.target);
  const ends = { source, target, sync: replicator.sync };
  await measureLags(ends, 'warm-up', 2);
  const lagsMs = await measureLags(ends, 'lag', sizes.lagSamples);
  const largeBytesPerSecond = await measureLarge(ends, sizes.largeObjects);
  const traffic = await measureCopies(ends, link);
  return { lagsMs, largeBytesPerSecond, ...traffic, ...(await measureSmall(ends, sizes.smallObjects)) };
}

/** The pauses differ, so that the writes meet a replicator that polls at every point of its period. */
async function measureLags(ends: Ends, folder: string, samples: number): Promise<number[]> {
  const lagsMs: number[] = [];
  for (let sample = 0; sample < samples; sample++) {
    await wait(500 + (1000 * sample) / samples);
    const [key, body] = [`${folder}/${sample}`, bytesOf({ seed: Math.round(performance.now()), bytes: smallBytes })];
    const { backlogMs } = await timed(ends, [key], () => ends.source.put(bucket, key, body));
    lagsMs.push(backlogMs);
  }
  return lagsMs;
}

async function measureLarge(ends: Ends, objects: number): Promise<number> {
  const partsOf = (object: number) =>
    Array.from({ length: largeBytes / partBytes }, (_, part) =>
      bytesOf({ seed: 2 ** 40 + object * 100 + part, bytes: partBytes }),
    );
  const bodies = new Map(Array.from({ length: objects }, (_, object) => [`large/${object}`, partsOf(object)]));
  const { totalMs } = await timed(ends, [...bodies.keys()], async () => {
    for (const [key, parts] of bodies) await ends.source.putParts(bucket, key, parts);
  });
  for (const [key, parts] of bodies) {
    const copy = await ends.target.get(bucket, key);
    if (copy?.body.equals(Buffer.concat(parts)) !== true) throw new Error(`the target has a wrong copy of ${key}`);
  }
  return (objects * largeBytes * 1000) / totalMs;
}

/** The original is one PUT, because rclone recognizes a renamed object only if its ETag is an MD5. */
async function measureCopies(ends: Ends, link: SlowLink) {
  const { source } = ends;
  const trafficOf = async (key: string, change: () => Promise<unknown>) => {
    const before = link.arrived.near + link.arrived.far;
    await timed(ends, [key], change);
    return link.arrived.near + link.arrived.far - before;
  };
  const body = bytesOf({ seed: 2 ** 42, bytes: largeBytes });
  await trafficOf('copies/original', () => source.put(bucket, 'copies/original', body));
  const copyBytes = await trafficOf('copies/copied', () => source.copy(bucket, 'copies/original', 'copies/copied'));
  const renameBytes = await trafficOf('copies/renamed', async () => {
    await source.copy(bucket, 'copies/original', 'copies/renamed');
    await source.delete(bucket, 'copies/original');
  });
  return { copyBytes, renameBytes };
}

async function measureSmall(ends: Ends, objects: number) {
  const keys = Array.from({ length: objects }, (_, at) => `small/${at}`);
  const pending = keys.entries();
  const write = async () => {
    for (const [at, key] of pending)
      await ends.source.put(bucket, key, bytesOf({ seed: 2 ** 41 + at, bytes: smallBytes }));
  };
  const { totalMs, writeMs, backlogMs } = await timed(ends, keys, () =>
    Promise.all(Array.from({ length: smallWriters }, write)),
  );
  const perSecond = (ms: number) => (objects * 1000) / ms;
  return { smallPerSecond: perSecond(totalMs), sourcePerSecond: perSecond(writeMs), smallBacklogMs: backlogMs };
}

/** `write` creates the objects with these keys, which are in one folder. */
async function timed({ target, sync }: Ends, keys: readonly string[], write: () => Promise<unknown>) {
  const startedMs = performance.now();
  await write();
  const writtenMs = performance.now();
  const [arrivedMs] = await Promise.all([arrivalOf(target, keys), sync?.(dirname(keys[0] ?? ''))]);
  const [writeMs, backlogMs] = [writtenMs - startedMs, arrivedMs - writtenMs];
  return { writeMs, backlogMs, totalMs: sync === undefined ? writeMs + backlogMs : backlogMs };
}

/**
 * Returns the time at which the target had all keys. Listing thousands of objects again and again would slow the target
 * down, so this waits for the last missing key, and lists only to find out whether others are missing.
 */
export async function arrivalOf(target: S3Client, keys: readonly string[]): Promise<number> {
  const deadlineMs = performance.now() + maxWaitMs;
  for (let missing = keys; ;) {
    const head = { method: 'HEAD', target: `/${bucket}/${missing.at(-1)}` };
    while ((await target.ask(head)).status !== 200) {
      if (performance.now() > deadlineMs) throw new Error(`${missing.at(-1)} did not arrive within ${maxWaitMs} ms`);
      await wait(10);
    }
    const seenMs = performance.now();
    const listed = new Set((await target.list(bucket)).map(({ key }) => key));
    missing = missing.filter((key) => !listed.has(key));
    if (missing.length === 0) return seenMs;
  }
}
