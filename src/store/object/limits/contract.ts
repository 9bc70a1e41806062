/**
 * The calls through which requests keep to the limits of their team. All S3 threads of a node call the main thread,
 * so they use the same token buckets. Teams without limits need none of them. The calls wait as long as
 * necessary, and reject only if their signal aborts.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { Taken } from '../../../base/async/token-bucket.ts';
import type { Membership } from '../../../base/teams/team.ts';

export type ByteRate = 'readBytes' | 'writeBytes';

/** `announce` is called with the wait in milliseconds, and holds the permit until its promise settles. */
export type UploadPermitOptions = CallOptions & { readonly announce: (waitedMs: number) => Promise<void> };

export type LimitCalls = {
  /**
   * Waits until the team may start a request. Resolves with the wait in milliseconds. The given limits replace the
   * earlier ones, also for running transfers.
   */
  readonly payForRequest: (member: Membership, options?: CallOptions) => Promise<number>;
  /** Waits until the team may write all these bytes, and resolves with the wait. A negative amount is given back. */
  readonly payForBody: (member: Membership, bytes: number, options?: CallOptions) => Promise<number>;
  /** Waits until the team may transfer some of the wanted bytes, and at least one. */
  readonly payForBytes: (
    member: Membership,
    rate: ByteRate,
    wantedBytes: number,
    options?: CallOptions,
  ) => Promise<Taken>;
  /** Charges work that is already done as further requests, without waiting. */
  readonly chargeRequests: (member: Membership, requests: number, options?: CallOptions) => Promise<void>;
  /** Waits until the team may run another large upload. Resolves when that permit is released. */
  readonly takeUploadPermit: (member: Membership, options: UploadPermitOptions) => Promise<void>;
};

/** What a write needs if its team has a limit on writes. */
export type WritePace = {
  /** Waits until the team may write bytes that its client has not sent. Call it before reserving memory. */
  pay(bytes: number, options: CallOptions): Promise<void>;
  /** The time for which the team has been at its limit since the write began. */
  waitedMs(): number;
};
