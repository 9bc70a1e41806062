/** The part of the admin API about encryption at rest. The guarantees of contract.ts apply. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { JobProgress } from '../../base/jobs/job-progress.ts';

/** The keys of one node. Master keys appear as their ids, which are not secret. */
export type EncryptionStatus = {
  /** The master key for new objects. Undefined if the node has no master key file, or cannot read it. */
  readonly currentKey?: string | undefined;
  /** The master keys that the store's objects may need. */
  readonly neededKeys: readonly string[];
  /** Those of them that the node lacks. */
  readonly missingKeys: readonly string[];
  /** The URL of the key service. */
  readonly keyService?: string | undefined;
  /** Why the master key file cannot be read, and why the last call to the key service failed. */
  readonly failures: readonly string[];
};

export type EncryptionService = {
  /**
   * Wraps the content keys of this site's versions with the current keys. It rewrites no data. The job fails at its end
   * if some versions or open uploads keep an older key; its findings name the first of them.
   */
  rewrapKeys(input: Readonly<Record<never, never>>, options?: CallOptions): AsyncIterable<JobProgress>;
};
