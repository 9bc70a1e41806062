/**
 * Measures for how long the checkpoints of a run have been unchanged and durable. The times in the records cannot tell,
 * because clocks jump. So a pass notes what it sees, in memory and on the monotonic clock, and a new process waits
 * again.
 */

import { hex, utf8 } from '../../base/bytes.ts';
import { type CheckpointRule, defaultGraceMs } from '../../base/checkpoints/contract.ts';
import { sha256 } from '../../base/hash.ts';
import type { Checkpoint } from './judge.ts';

/** Since when each checkpoint has been seen as it is now. */
export type Sightings = ReadonlyMap<string, number>;

/** A file that is written changes the revision in this text, and one that is deleted changes the size. */
export function fingerprintOf({ path, state, bytes, newest, lastFile, isTagged, isLocked }: Checkpoint): string {
  // Whether it is undersized depends on other checkpoints, so that is left out.
  return JSON.stringify([path, state === 'changed', bytes, newest.revision, lastFile?.revision, isTagged, isLocked]);
}

/** Passes remember digests, so that long keys take no more memory than short ones. */
export function digestOf(text: string): string {
  return hex(sha256(utf8(text)));
}

/** The grace periods of one run during one pass. */
export class Grace {
  /** The next pass gets only these, so a checkpoint that is not durable in this pass must wait again. */
  readonly sightings = new Map<string, number>();
  readonly #earlier: Sightings | undefined;
  readonly #nowMs: number;

  /** `nowMs` is a monotonic time after the run and the reports of its sites were read. */
  constructor(earlier: Sightings | undefined, nowMs: number) {
    this.#earlier = earlier;
    this.#nowMs = nowMs;
  }

  /** Notes that the checkpoint is durable, and returns whether it has been so for the rule's grace period. */
  observe(checkpoint: Checkpoint, rule: CheckpointRule): boolean {
    const key = digestOf(`${rule.sites} ${fingerprintOf(checkpoint)}`);
    const sinceMs = this.#earlier?.get(key) ?? this.#nowMs;
    this.sightings.set(key, sinceMs);
    return this.#nowMs - sinceMs >= (rule.graceMs ?? defaultGraceMs);
  }
}
