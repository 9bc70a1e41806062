/**
 * Rendezvous hashing: every machine gets a score for every block, and the highest one wins. So all who know the same
 * machines choose alike, and a machine that comes or goes moves only its own blocks. Processes of different releases
 * must agree, so the scores must never change.
 */
import type { BlockName } from './block-name.ts';

/** Turns the name of a machine into the number from which its scores follow. */
export function seedOf(machine: string): number {
  let hash = 0x811c9dc5;
  for (const character of machine) hash = Math.imul(hash ^ character.charCodeAt(0), 0x01000193);
  return mix(hash);
}

/** Returns a function from the seed of a machine to its score for this block. */
export function scorerOf(name: BlockName): (seed: number) => number {
  const digest = Number.parseInt(name.slice(0, 8), 16);
  return (seed) => mix(seed ^ digest);
}

/** The finalizer of MurmurHash3. Flipping any input bit flips about half of the output bits. */
function mix(value: number): number {
  let mixed = Math.imul(value ^ (value >>> 16), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return (mixed ^ (mixed >>> 16)) >>> 0;
}
