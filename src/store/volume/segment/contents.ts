/**
 * Shows whether a volume still has the blocks that it had at an earlier time (docs/design/reads.md).
 * The *fingerprint* at a sequence number is a sum over the puts that were live after that write. Compaction does not
 * change it, because a frame keeps its sequence number when it is moved.
 */
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import type { ContentSummary, VolumeContents } from '../volume.ts';
import type { BlockIndex } from './block-index.ts';
import { isPutAt, recordBytes, sequenceAt } from './format.ts';
import type { IndexSteps, Work } from './index-steps.ts';

/** What a write has added to the fingerprint, or undefined while the write is running. */
type Effect = number | undefined;

export class Contents implements VolumeContents {
  losses = 0;
  readonly #index: BlockIndex;
  readonly #steps: IndexSteps;
  /** The oldest running write and all later ones, by sequence number. Only packs can finish out of order. */
  readonly #unsettled = new Map<number, Effect>();
  #sequence: number;
  #fingerprint = 0;

  constructor(index: BlockIndex, steps: IndexSteps) {
    this.#index = index;
    this.#sequence = index.history.lastSequence;
    this.#steps = steps;
  }

  /** Call this for each live put that the index had when it was built. */
  found(sequence: number): void {
    this.#fingerprint = (this.#fingerprint + scramble(sequence)) >>> 0;
  }

  summary(): ContentSummary {
    const [firstRunning = this.#sequence + 1] = this.#unsettled.keys();
    const fingerprint = this.#unsettled.values().reduce<number>((sum, added = 0) => sum - added, this.#fingerprint);
    return { sequence: firstRunning - 1, fingerprint: fingerprint >>> 0 };
  }

  async fingerprintAt(sequence: number, { signal }: CallOptions = {}): Promise<number> {
    if (sequence >= this.#sequence) return this.#fingerprint;
    let sum = 0;
    const add = (put: number) => {
      if (put <= sequence) sum = (sum + scramble(put)) >>> 0;
    };
    await this.#steps.run(this.#visitPutsLiveAfter(sequence, add), () => throwIfAborted(signal));
    return sum;
  }

  *#visitPutsLiveAfter(sequence: number, visit: (put: number) => void): Work {
    for (const run of this.#index.runs()) {
      for (let at = 0; at < run.byteLength; at += recordBytes) if (isPutAt(run, at)) visit(sequenceAt(run, at));
      yield run.byteLength / recordBytes;
    }
    for (const pairs of this.#index.history.stalePuts) {
      for (let at = 0; at < pairs.length; at += 2) if ((pairs[at + 1] as number) > sequence) visit(pairs[at] as number);
      yield pairs.length / 2;
    }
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
