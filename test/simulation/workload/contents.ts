/**
 * The contents, keys and buckets of the simulation. There are only a few, so that new writes often meet blocks that
 * exist already or are being deleted.
 */

import { concatBytes } from '../../../src/base/bytes.ts';
import { type Random, seededRandom } from '../../../src/base/random.ts';
import { type BlockName, nameBlock } from '../../../src/contracts/storage/block-name.ts';
import { codedClassId, type ErasureCode } from '../../../src/contracts/storage/erasure-code.ts';

export const blockBytes = 1024;
const blockCount = 10;
const maxBlocks = 5;
const fashionMs = 10_000;
const fashionStep = 2;
const fashionWidth = 3;

const blocks: readonly Uint8Array[] = Array.from({ length: blockCount }, (_, index) =>
  seededRandom(index).bytes(blockBytes),
);

const blocksByName = new Map<BlockName, Uint8Array>(blocks.map((block) => [nameBlock([block]), block]));

/**
 * Up to five blocks from a small set that changes over time. Blocks that are no longer in the set become garbage, are
 * put into the trash, and are used again later.
 */
export function drawContent(random: Random, nowMs: number): Uint8Array {
  const first = Math.floor(nowMs / fashionMs) * fashionStep;
  const chosen = Array.from(
    { length: random.integer(maxBlocks + 1) },
    () => blocks[(first + random.integer(fashionWidth)) % blockCount] as Uint8Array,
  );
  return concatBytes(...chosen);
}

/** The content of this block if it is one of the ten. */
export function contentOfBlock(name: BlockName): Uint8Array | undefined {
  return blocksByName.get(name);
}

export type BucketPlan = { readonly name: string; readonly copies: number; readonly writeQuorum: number };

/** Two of them have the same placement class. */
export const buckets: readonly BucketPlan[] = [
  { name: 'three-two', copies: 3, writeQuorum: 2 },
  { name: 'three-three', copies: 3, writeQuorum: 3 },
  { name: 'two-two', copies: 2, writeQuorum: 2 },
];

/** In a store with a code, the buckets with this number of copies are coded instead. */
export const codedCopies = 3;

export function classOfBucket(bucket: string, code: ErasureCode | undefined): number | undefined {
  const copies = buckets.find(({ name }) => name === bucket)?.copies;
  return code !== undefined && copies === codedCopies ? codedClassId(code) : copies;
}

export type Target = { readonly bucket: string; readonly key: string };

/** Twenty keys. */
export const targets: readonly Target[] = Array.from({ length: 20 }, (_, index) => ({
  bucket: (buckets[index % buckets.length] as BucketPlan).name,
  key: `k${index}`,
}));
