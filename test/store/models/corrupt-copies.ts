/** Corrupts copies of weights, small objects and manifests. */
import { type Random, shuffled } from '../../../src/base/random.ts';
import { type CopyOnDisk, copiesOn, flipByte, isIntact, isManifest } from '../../support/segment-frames.ts';

export type Damaged = {
  /** The corrupt copies by block name. */
  readonly copies: ReadonlyMap<string, CopyOnDisk>;
  readonly manifests: number;
  readonly small: number;
  /** The number of corrupt files with weights. */
  readonly shards: number;
};

export type Victims = {
  readonly volume: string;
  /**
   * The volumes that remain. Every corrupt copy must have another one there, because a new block may have only W copies
   * yet.
   */
  readonly others: readonly string[];
  /** The blocks that may be corrupted, and their files. */
  readonly blocks: ReadonlyMap<string, string>;
  readonly count: number;
  readonly smallCount: number;
};

const maxFlips = 4;

/** Flips bytes in `count` copies on the volume: first manifests, then small objects, then shards. */
export async function damageCopies(victims: Victims, random: Random): Promise<Damaged> {
  const { volume, others, blocks, count, smallCount } = victims;
  const elsewhere = await Promise.all(others.map(copiesOn));
  const copies = [...(await copiesOn(volume))].filter(([block]) => elsewhere.some((held) => held.has(block)));
  const known = shuffled(
    random,
    copies.filter(([block]) => blocks.has(block)),
  );
  const isSmall = ([block]: readonly [string, CopyOnDisk]) => !isShard(blocks.get(block) ?? '');
  const manifests = await manifestsAmong(copies.filter(([block]) => !blocks.has(block)));
  const small = known.filter(isSmall).slice(0, smallCount);
  const weights = known.filter((entry) => !isSmall(entry)).slice(0, count - manifests.length - small.length);
  const chosen = [...manifests, ...small, ...weights];
  for (const [, copy] of chosen) await corruptCopy(copy, random);
  return {
    copies: new Map(chosen),
    manifests: manifests.length,
    small: small.length,
    shards: new Set(weights.map(([block]) => blocks.get(block))).size,
  };
}

/** The first of these volumes that contains a manifest. */
export async function findWithManifest(volumes: readonly string[]): Promise<string> {
  for (const volume of volumes) {
    if ((await manifestsAmong([...(await copiesOn(volume))])).length > 0) return volume;
  }
  throw new Error('no manifest on any volume');
}

function isShard(file: string): boolean {
  return file.startsWith('model-') && file.endsWith('.safetensors');
}

async function manifestsAmong(copies: readonly (readonly [string, CopyOnDisk])[]) {
  const found: (readonly [string, CopyOnDisk])[] = [];
  for (const entry of copies) if ((await isManifest(entry[1])) && (await isIntact(...entry))) found.push(entry);
  return found;
}

async function corruptCopy(copy: CopyOnDisk, random: Random): Promise<void> {
  const places = new Set(Array.from({ length: 1 + random.integer(maxFlips) }, () => random.integer(copy.payloadBytes)));
  for (const at of places) await flipByte(copy, at);
}

/** The number of corrupt blocks that still have no intact copy on the volume. */
export async function countUnrepaired(volume: string, { copies }: Damaged): Promise<number> {
  const now = await copiesOn(volume);
  let unhealed = 0;
  for (const block of copies.keys()) {
    const copy = now.get(block);
    if (copy === undefined || !(await isIntact(block, copy))) unhealed++;
  }
  return unhealed;
}
