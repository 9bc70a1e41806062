/**
 * Tells a save that was cut short from a run whose checkpoints have become smaller. This file does no I/O.
 *
 * A writer that is interrupted by an exception closes its file, and so commits what it has written so far. Only the
 * size gives that away. A checkpoint that is too small for those before it is therefore *undersized*, until further
 * saves confirm the new size or a person accepts it.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Steps } from '../../base/async/steps.ts';
import { KiB, MiB } from '../../base/units.ts';

export type Sized = {
  /** The key of its object, or its folder with the final slash. */
  readonly path: string;
  readonly bytes: number;
  readonly newest: { readonly atMs: number };
  /** The bytes in those files that have replaced one of the same size, as when a job has saved the step again. */
  readonly repeatedBytes?: number;
  /** Whether it has bytes outside its last file. */
  readonly hasShards?: boolean;
  /** Whether a person has accepted its size. */
  readonly isAccepted?: boolean;
};

/** This many saves in a row confirm a new size, if they differ by at most this share. */
const confirmations = [
  { saves: 2, spread: 0.01 },
  { saves: 3, spread: 0.25 },
  { saves: 5, spread: 1 },
] as const;

/** A checkpoint is compared with this many earlier ones. */
const remembered = 4;

/** Counters and padding change the size of a checkpoint by a few bytes. */
const noiseBytes = 256;

export const maxStubBytes = 4 * KiB;

export function areAlike(sizes: readonly number[], spread = 0.01): boolean {
  return Math.min(...sizes) >= (1 - spread) * Math.max(...sizes);
}

/** Takes the checkpoints that would otherwise be complete, by ascending step. */
export async function findUndersized<T extends Sized>(
  ascending: readonly T[],
  { steps, signal }: CallOptions & { readonly steps: Steps },
): Promise<Map<T, { readonly isStub: boolean }>> {
  const undersized = new Map<T, { isStub: boolean }>();
  let trusted: T[] = [];
  let doubted: T[] = [];
  for (const checkpoint of ascending) {
    if (steps.isPauseDue()) await steps.pause({ signal });
    const previous = trusted.at(-1);
    const isStub = isHollow(checkpoint, previous);
    undersized.set(checkpoint, { isStub });
    if (!checkpoint.isAccepted && (isStub || (previous?.hasShards && !checkpoint.hasShards))) continue;
    doubted.push(checkpoint);
    const isSaved = checkpoint.isAccepted || 2 * (checkpoint.repeatedBytes ?? 0) > checkpoint.bytes;
    const confirmed = isSaved || fits(checkpoint, trusted) ? [checkpoint] : confirmedAmong(doubted);
    if (confirmed.length === 0) continue;
    for (const each of confirmed) {
      if (!isSaved && wasPassedOver(each, trusted)) continue;
      undersized.delete(each);
      trusted = [...trusted, each].slice(-remembered);
    }
    doubted = [];
  }
  return undersized;
}

/**
 * A job that went back from a small checkpoint may have saved lower steps since. That must not look like a rollback.
 */
function wasPassedOver(checkpoint: Sized, trusted: readonly Sized[]): boolean {
  const earlier = trusted.filter(({ newest, isAccepted }) => isAccepted || newest.atMs <= checkpoint.newest.atMs);
  return earlier.length < trusted.length && !fits(checkpoint, earlier);
}

/** A save that fails before its first tensor leaves the same few bytes each time, so repeating it confirms nothing. */
function isHollow({ path, bytes }: Sized, previous: Sized | undefined): boolean {
  if (bytes === 0 || previous === undefined) return bytes === 0;
  // Those bytes include the names of all tensors, of which a large model has thousands.
  if (!path.endsWith('/') && bytes < Math.min(MiB, previous.bytes / 1000)) return true;
  return bytes < Math.min(maxStubBytes, previous.bytes / 100);
}

function fits({ path, bytes }: Sized, trusted: readonly Sized[]): boolean {
  const sizes = trusted.map((each) => each.bytes);
  const previous = sizes.at(-1) ?? 0;
  // The previous checkpoint may be the unusual one, for example because it also has an export.
  if (sizes.some((size) => areAlike([size, bytes]))) return true;
  if (2 * bytes < previous) return false;
  // The last file of a folder says that its writer has finished. An object has only its size.
  const varies = sizes.some((size, at) => size < 0.99 * (sizes[at - 1] ?? 0));
  const isSteady = sizes.length > 1 && areAlike(sizes.slice(-2), 0.001);
  if (path.endsWith('/') || (varies && !isSteady)) return true;
  return bytes + noiseBytes >= (isSteady ? 0.99 : 0.9) * previous;
}

function confirmedAmong<T extends Sized>(doubted: readonly T[]): T[] {
  const sizes = doubted.map(({ bytes }) => bytes);
  const met = confirmations.find(({ saves, spread }) => sizes.length >= saves && areAlike(sizes.slice(-saves), spread));
  return met === undefined ? [] : doubted.slice(-met.saves);
}
