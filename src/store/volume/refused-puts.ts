/**
 * Finds out whether a volume keeps refusing blocks, by repeating a failed put until any put succeeds. Garbage
 * collection deletes that block if nothing uses it.
 */

import { copyOf } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { type CopysetError, isCopysetError, toCopysetError } from '../../base/errors.ts';
import type { SealedBlock } from './stored-form.ts';
import type { PutOptions, Volume } from './volume.ts';

const retryPauseMs = 2_000;

type RefusedPutsOptions = {
  readonly clock: Clock;
  readonly isRefusal: (error: unknown) => boolean;
  /** Whether a refusal counts at once, without being repeated. */
  readonly isConclusive?: () => boolean;
};

export class RefusedPuts {
  failure: CopysetError | undefined;
  readonly #volume: Volume;
  readonly #options: RefusedPutsOptions;
  #refused: SealedBlock | undefined;
  #retryAtMs = 0;

  constructor(volume: Volume, options: RefusedPutsOptions) {
    this.#volume = volume;
    this.#options = options;
  }

  async put(block: SealedBlock, options?: PutOptions): ReturnType<Volume['put']> {
    try {
      const result = await this.#volume.put(block, options);
      if (result === 'stored' || block === this.#refused) this.#forget();
      return result;
    } catch (error) {
      if (isCopysetError(error, 'disk.full')) this.#forget();
      if (!this.#options.isRefusal(error)) throw error;
      if (this.#options.isConclusive?.() || block === this.#refused) this.failure = toCopysetError(error);
      this.#refused ??= copyBlock(block);
      throw error;
    }
  }

  /** Returns the retry that it has started, which never rejects. */
  retryIfDue(): Promise<void> | undefined {
    const { clock } = this.#options;
    if (this.#refused === undefined || clock.monotonicMs() < this.#retryAtMs) return undefined;
    this.#retryAtMs = Number.POSITIVE_INFINITY;
    return Promise.allSettled([this.put(this.#refused)]).then(() => {
      this.#retryAtMs = clock.monotonicMs() + retryPauseMs;
    });
  }

  #forget(): void {
    this.#refused = undefined;
    this.failure = undefined;
  }
}

/** The caller uses the memory of a block again when its put has ended. */
function copyBlock(block: SealedBlock): SealedBlock {
  return {
    ...block,
    header: new Uint8Array(block.header),
    table: new Uint8Array(block.table),
    payload: block.payload.map(copyOf),
  };
}
