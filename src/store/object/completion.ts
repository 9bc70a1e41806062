/** The request that completes an upload. This file is part of the contract in store.ts. */
import type { ChecksumValue } from '../../base/checksum.ts';
import type { CustomerKey } from './encryption/encryption.ts';

/** A part that a completion request lists. If `checksum` is given, it must match the stored part's checksum. */
export type CompletedPart = {
  readonly number: number;
  readonly etag: string;
  readonly checksum?: ChecksumValue | undefined;
};

export type Completion = CustomerKey & {
  readonly parts: readonly CompletedPart[];
  /** Expected checksum of the whole object. */
  readonly checksum?: ChecksumValue | undefined;
  /** Expected size of the whole object. */
  readonly bytes?: number | undefined;
};
