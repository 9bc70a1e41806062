/**
 * What the operations of batches need from the HTTP server. An entry is no second implementation of its operation: it
 * is turned into the request that it stands for, which then passes the same authorizer and the same handler as one that
 * a client has sent. See docs/design/batches.md.
 */
import type { Permit } from '../../../base/async/semaphore.ts';
import type { CopysetError } from '../../../base/errors.ts';
import type { BatchEntry } from '../../../contracts/s3/batch.ts';
import type { ReadPlan } from '../../../store/object/read-plan.ts';
import type { Hold } from '../transfer-memory.ts';

/** Only the entries of an upload have content. */
export type Entry = BatchEntry & { readonly content?: Uint8Array };

/** What has become of an entry. `R` is the reply of an operation. */
export type Answer<R> = {
  readonly key: string;
  /** Exactly one of these two is set. */
  readonly reply: R | undefined;
  readonly error: CopysetError | undefined;
  /** Replaces the reply, because its content cannot be read. */
  fail(error: unknown): void;
  /** Counts and logs the entry like a request. Call it at most once. Without `sentBytes`, the client got nothing. */
  end(sentBytes?: number): void;
};

export type EntryRunner<R> = {
  /** Limits, authorizes, audits and runs an entry. It never rejects. */
  run(entry: Entry): Promise<Answer<R>>;
  /** Returns the answer for an entry that must not run. */
  refuse(entry: Entry, error: CopysetError): Answer<R>;
  /** Rejects with `site.not_home` if another site must make one of these writes. The whole batch then goes there. */
  requireHere(entries: readonly Entry[]): Promise<void>;
  /** Set if an edge has forwarded the batch. Returns the plan that replaces the content of a reply, if there is one. */
  readonly planOf: ((reply: R) => ReadPlan | undefined) | undefined;
  /** The memory for an archive of up to `maxBytes`. */
  holdArchive(maxBytes: number): Hold;
  /** Waits for the memory for a part of the reply, or rejects with `busy`. */
  holdReply(bytes: number): Promise<Permit>;
  /** Waits until the team may write bytes that it has not sent, because its archive is compressed. */
  payForUnpacked(bytes: number): Promise<void>;
};
