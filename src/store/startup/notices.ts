/** Passes problems that reads and writes find to the background jobs, which start later. */

import type { CopysetError } from '../../base/errors.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';

export type BadCopy = { readonly volume: VolumeId; readonly address: BlockAddress; readonly error: CopysetError };
export type FailedCall = { readonly volume: VolumeId; readonly error: CopysetError };

export type NoticeHandlers = { badCopy(notice: BadCopy): void; failedCall(notice: FailedCall): void };

/** The maximum number of corrupt copies that are remembered until the background jobs start. A scrub finds the rest. */
const maxEarly = 1_000;

export class Notices {
  #handlers: NoticeHandlers | undefined;
  readonly #early: BadCopy[] = [];

  handle(handlers: NoticeHandlers): void {
    this.#handlers = handlers;
    for (const notice of this.#early.splice(0)) handlers.badCopy(notice);
  }

  badCopy(notice: BadCopy): void {
    if (this.#handlers !== undefined) this.#handlers.badCopy(notice);
    else if (this.#early.length < maxEarly) this.#early.push(notice);
  }

  /**
   * Reports a failed call. The report is ignored until the background jobs start, because they check all volumes
   * anyway.
   */
  failedCall(notice: FailedCall): void {
    this.#handlers?.failedCall(notice);
  }
}
