/**
 * Shows whether a volume still has the blocks that it had at an earlier time (docs/decisions/distrusting-volumes.md).
 * The *fingerprint* at a sequence number is a sum over the puts that were live after that write. Compaction does not
 * change it, because a frame keeps its sequence number when it is moved.
 */
import type { ContentSummary, VolumeContents } from '../volume.ts';
import type { BlockIndex } from './block-index.ts';
import { isPutAt, sequenceAt } from './format.ts';

/** What a write has added to the fingerprint, or undefined while the write is running. */
type Effect = number | undefined;

export class Contents implements VolumeContents {
  losses = 0;
  readonly #index: BlockIndex;
  /** The oldest running write and all later ones, by sequence number. Only packs can finish out of order. */
  readonly #unsettled = new Map<number, Effect>();
  #sequence: number;
  #fingerprint: number;

  constructor(index: BlockIndex) {
    this.#index = index;
    this.#sequence = index.history.lastSequence;
    this.#fingerprint = this.fingerprintAt(this.#sequence);
  }

  summary(): ContentSummary {
    const [firstRunning = this.#sequence + 1] = this.#unsettled.keys();
    const fingerprint = this.#unsettled.values().reduce<number>((sum, added = 0) => sum - added, this.#fingerprint);
    return { sequence: firstRunning - 1, fingerprint: fingerprint >>> 0 };
  }

  fingerprintAt(sequence: number): number {
    let sum = 0;
    const add = (put: number) => {
      if (put <= sequence) sum = (sum + scramble(put)) >>> 0;
    };
    this.#index.forEach((bytes, at) => {
      if (isPutAt(bytes, at)) add(sequenceAt(bytes, at));
    });
    const { stalePuts, supersededBy } = this.#index.history;
    stalePuts.forEach((put, at) => {
      if ((supersededBy[at] as number) > sequence) add(put);
    });
    return sum;
  }

  /** Keeps this write and all later ones out of the summary until it has ended. */
  async during(sequence: number, write: Promise<void>): Promise<void> {
    this.#unsettled.set(sequence, undefined);
    try {
      await write;
    } finally {
      this.#unsettled.set(sequence, this.#unsettled.get(sequence) ?? 0);
      for (const [oldest, effect] of this.#unsettled) {
        if (effect === undefined) break;
        this.#unsettled.delete(oldest);
      }
    }
  }

  /** Records a durable put or delete. `superseded` is the sequence number of the put that is no longer live. */
  written(sequence: number, { isPut, superseded }: { isPut: boolean; superseded: number | undefined }): void {
    const effect = (isPut ? scramble(sequence) : 0) - (superseded === undefined ? 0 : scramble(superseded));
    this.#fingerprint = (this.#fingerprint + effect) >>> 0;
    this.#sequence = Math.max(this.#sequence, sequence);
    if (this.#unsettled.has(sequence)) this.#unsettled.set(sequence, effect);
  }

  /** Records that a put is gone without a delete. */
  dropped(sequence: number): void {
    this.#fingerprint = (this.#fingerprint - scramble(sequence)) >>> 0;
  }
}

/** This is the finalizer of MurmurHash3. Without it, different sets of small numbers would often have the same sum. */
function scramble(sequence: number): number {
  const first = Math.imul(sequence ^ (sequence >>> 16), 0x85ebca6b);
  const second = Math.imul(first ^ (first >>> 13), 0xc2b2ae35);
  return (second ^ (second >>> 16)) >>> 0;
}
