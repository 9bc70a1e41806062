/**
 * The contract through which a write sends its data to the bucket's standby before it commits.
 * features/sites/requests/standby/ implements it and explains why. In a bucket without a standby, all methods return
 * at once.
 */

import { type CallOptions, LinkedAbort } from '../../base/async/abort.ts';
import type { Clock, Deadline } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import type { BlockRef } from '../catalog/codec.ts';
import type { Content } from '../catalog/records/version.ts';
import type { WritePace } from './limits/contract.ts';

export type SizedContent = Content & { readonly bytes: number };

/** A block whose write to the volumes of this site has begun. */
export type PendingBlock = { readonly written: Promise<BlockRef>; readonly classId: number; readonly bytes: number };

/** The methods reject with `site.unreachable` if the standby cannot store the data. */
export type StandbyTransfer = {
  /** Sends a block of a body that is still arriving. Resolves when the link has capacity for more of the body. */
  pace(block: PendingBlock, options: CallOptions): Promise<void>;
  /** Resolves when the version may be committed. The caller must protect the blocks from garbage collection. */
  finish(content: SizedContent, options: CallOptions): Promise<void>;
  /** Works like `finish` for a part of an upload. It sends even little data, which the link would fetch slowly. */
  finishPart(content: SizedContent, options: CallOptions): Promise<void>;
  /** The time that the write has spent in these methods so far. */
  waitedMs(): number;
};

/** Only replication sets this option, in the thread of the store. */
export type WithStandby = { readonly toStandby?: StandbyTransfer | undefined };

const minRecheckMs = 1_000;

/** Creates the deadline of a write request. It does not run while the write waits for the standby or for a limit. */
export function writeDeadline(
  clock: Clock,
  ms: number,
  { signal, toStandby }: CallOptions & WithStandby,
  pace: WritePace | undefined,
): Deadline {
  let excusedMs = 0;
  const expire = () => {
    const extraMs = (toStandby?.waitedMs() ?? 0) + (pace?.waitedMs() ?? 0) - excusedMs;
    excusedMs += extraMs;
    if (extraMs > 0) cancel = clock.timer(Math.max(minRecheckMs, extraMs), expire);
    else limit.abort(new CopysetError('timeout', `the request did not finish within ${ms} ms`));
  };
  let cancel = clock.timer(ms, expire);
  const limit = new LinkedAbort(signal, () => cancel());
  return limit;
}
