/** The components that the jobs and the calls of bucket replication share. */

import type { ReplicationLimits, ReplicationOptions } from '../replication.ts';
import type { KeyComparison } from './compare-keys.ts';
import type { LinkSignals } from './link-signals.ts';
import type { LogWriter } from './log/log-writer.ts';

export type SiteDependencies = ReplicationOptions & {
  readonly limits: ReplicationLimits;
  readonly writer: LogWriter;
  readonly keys: KeyComparison;
  /** The signal aborts when the process stops. */
  readonly stopping: AbortSignal;
  readonly signals: LinkSignals;
  /** Makes the jobs of this process read the buckets now, because a bucket's roles have changed. */
  readonly onNewRoles: () => void;
};
