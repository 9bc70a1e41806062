/** What all work of the mirror in the main thread shares. */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import type { AuditLog } from '../../../base/observe/audit.ts';
import type { Random } from '../../../base/random.ts';
import type { HubBucket } from '../hub-bucket.ts';
import type { Cause, MirrorSettings } from './contract.ts';
import type { LocalNamespaces } from './local-namespaces.ts';
import type { Upstream } from './upstream.ts';

export type MirrorContext = {
  readonly settings: MirrorSettings;
  readonly upstream: Upstream;
  readonly localNamespaces: Pick<LocalNamespaces, 'refuse'>;
  readonly clock: Clock;
  readonly random: Random;
  readonly audit: AuditLog;
  /** Rejects with `disk.full` if a fetch would take the space that is kept for uploads. */
  readonly requireFreeSpace: (options: CallOptions) => Promise<void>;
  /** Whether the store is a single server, so that no other process can fetch. */
  readonly isSingleServer: boolean;
  /** Names this process as the holder of a lock. */
  readonly holder: string;
  /**
   * Runs work that does not end with the request that has caused it, but when the server stops. A failure is logged
   * with the `subject`.
   */
  readonly run: <T>(cause: Cause, subject: string, work: (bucket: HubBucket) => Promise<T>) => Promise<T>;
};
