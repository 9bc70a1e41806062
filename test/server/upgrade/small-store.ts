/**
 * The content of the stores in baseline/, which releases have written and which are kept forever: packed and large
 * objects, objects with several parts and a manifest, a copy, an overwritten and a deleted object, an unfinished
 * upload, missing copies, and corrupt copies. Do not change the description of a released store.
 */

import { MiB } from '../../../src/base/units.ts';
import type { S3Client } from '../../support/client.ts';

export const bucket = 'kept';
const partBytes = 5 * MiB;

type Pattern = { readonly seed: number; readonly bytes: number };

/** The data compresses well, but no two blocks are equal, because the length of the pattern is prime. */
export function patternOf({ seed, bytes }: Pattern): Buffer {
  return Buffer.alloc(bytes, `copyset keeps what it was given, seed ${seed}`.padEnd(61, '.'));
}

export const wholeObjects: ReadonlyMap<string, Pattern> = new Map([
  ...Array.from({ length: 12 }, (_, at) => [`packed/${at}`, { seed: 100 + at, bytes: 250 * (at + 1) }] as const),
  ['empty', { seed: 200, bytes: 0 }],
  ['medium', { seed: 201, bytes: 100_000 }],
  ['large', { seed: 202, bytes: 2.5 * MiB }],
  ['overwritten', { seed: 203, bytes: 4_000 }],
]);

/** Written while a volume was offline. */
export const underReplicatedObjects: ReadonlyMap<string, Pattern> = new Map(
  Array.from({ length: 4 }, (_, at) => [`owed/${at}`, { seed: 300 + at, bytes: 70_000 }] as const),
);

/** 18 blocks: enough for a manifest. */
export const multipart = {
  key: 'multipart',
  parts: [partBytes, partBytes, partBytes, 2.2 * MiB].map((bytes, at) => ({
    seed: 400 + at,
    bytes: Math.floor(bytes),
  })),
};
export const unfinished = {
  key: 'unfinished',
  parts: [
    { seed: 500, bytes: partBytes },
    { seed: 501, bytes: 1_000 },
  ],
};
export const copied = { from: 'packed/3', to: 'copied' };
export const deleted = 'deleted';

/** Every object and its content. */
export function keptObjects(): Map<string, Buffer> {
  const simple = [...wholeObjects, ...underReplicatedObjects].map(
    ([key, pattern]) => [key, patternOf(pattern)] as const,
  );
  const kept = new Map<string, Buffer>(simple);
  kept.set(multipart.key, Buffer.concat(multipart.parts.map(patternOf)));
  kept.set(copied.to, kept.get(copied.from) as Buffer);
  return kept;
}

/** Reads everything. Returns one sentence for each difference. */
export async function differences(client: S3Client): Promise<string[]> {
  const expected = keptObjects();
  const wrong: string[] = [];
  for (const [key, bytes] of expected) {
    const answer = await client.get(bucket, key);
    if (answer?.body.equals(bytes) !== true) wrong.push(`${key} is ${answer?.body.byteLength} bytes and differs`);
  }
  const listed = (await client.list(bucket)).map(({ key }) => key);
  const strangers = listed.filter((key) => !expected.has(key));
  return [...wrong, ...strangers.map((key) => `${key} is there and should not be`)];
}
