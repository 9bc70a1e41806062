/** The options and the result of `Kv.verify`. */
import type { CallOptions } from '../../base/async/abort.ts';

export type VerifyOptions = CallOptions & {
  /** Receives the number of records verified so far, after each page. It is not called across a socket. */
  readonly onProgress?: ((records: number) => void) | undefined;
  /** Rejects with `kv.unreachable` as soon as any voter of etcd cannot be compared. */
  readonly needsAllMembers?: boolean;
};

export type Verification = {
  readonly revision: number;
  /** The number of records whose checksums were verified. */
  readonly records: number;
  /** One sentence for each finding that the driver could not work around, up to a limit. They stop purges. */
  readonly problems: readonly string[];
  /** The voting members of etcd. Other databases have none. */
  readonly members: readonly ComparedMember[];
};

export type ComparedMember = {
  /** The member's id in hexadecimal. */
  readonly id: string;
  readonly name: string;
  /**
   * - `agrees`: it has the same records as a majority.
   * - `outvoted`: a majority agrees on other records. It is no longer used.
   * - `disputed`: it differs from another member or has a damaged record, and no majority agrees.
   * - `absent`: it could not be compared, for example because it is down.
   */
  readonly state: 'agrees' | 'outvoted' | 'disputed' | 'absent';
};
