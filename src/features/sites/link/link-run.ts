/** Holds the state of a running link in the reader's site, and fences its commits. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import { endPause } from '../../../store/catalog/quotas.ts';
import { type BucketRecord, bucketCodec } from '../../../store/catalog/records/bucket.ts';
import {
  isWriter,
  type LinkRecord,
  linkCodec,
  linkKey,
  type ReplicatedBucket,
} from '../../../store/catalog/replicated.ts';
import { asRead, readRecord, type Stored, unchanged } from '../../../store/catalog/stored.ts';
import type { Commit } from '../../../store/kv/kv.ts';
import type { Candidates } from '../blocks/bases/candidates.ts';
import { patiently } from '../blocks/download.ts';
import type { BlockDependencies } from '../blocks/intakes.ts';
import type { Question } from '../peers.ts';
import { type BucketRequest, confirmCatalog } from '../protocol/messages.ts';
import type { LinkEnds } from '../protocol/problems.ts';
import { askAbout } from '../roles/agree.ts';
import { assertLinkChange } from '../roles/link-invariants.ts';
import { askLong } from '../roles/long-calls.ts';
import { findUnchanged } from '../roles/store-roles.ts';
import type { LogWatch } from './log-watch.ts';

/** Returns the memory for the small versions from one site. Its links get it in the order of their requests. */
export function newSmallMemory(): Semaphore {
  return new Semaphore('small versions from another site', 32 * MiB, Number.POSITIVE_INFINITY);
}

export type LinkDependencies = BlockDependencies & {
  readonly smallMemory: Semaphore;
  /** The versions that may serve as bases. The list outlives a run, so that a failure causes no scan of the catalog. */
  readonly candidates: Candidates;
  /** The bucket's record when the link was started. The link ends when this site's role in the bucket changes. */
  readonly bucket: ReplicatedBucket;
  readonly source: string;
  /** Returns the watch for the idle links from the source, if they are so many that they have one. */
  readonly findWatch?: () => LogWatch | undefined;
  /** Called whenever a change has been committed, and whenever nothing is left to do. */
  readonly onProgress: () => void;
  /** Called when a carrier has stored some blocks, with the bytes that differences have kept off the link. */
  readonly onTask?: (savedBytes: number) => void;
};

export type LinkCommit = Commit & {
  readonly link?: Partial<Omit<LinkRecord, 'token'>>;
  readonly bucket?: BucketRecord | undefined;
};

/**
 * One run of a link, from reading its record until the first failure. All its changes go through `commit`, which
 * fails for good if another process has changed the link or if the bucket's roles have changed.
 */
export class LinkRun {
  readonly deps: LinkDependencies;
  readonly call: CallOptions;
  /** The monotonic time at which the run began, or last stopped following the log. */
  followedAtMs: number;
  /** The bucket's record as it was last read. Invariant: `hasSameSiteRole` holds for it and `parts.bucket`. */
  #bucket: Stored<ReplicatedBucket>;
  /** The link's record as this run last read or wrote it. Only a commit that has succeeded changes it. */
  #link: Stored<LinkRecord> | undefined;
  /** Whether the run was begun with `beside`. */
  #isBeside = false;
  /** Commits run one at a time, because each expects the record that the previous commit wrote. */
  readonly #commitLock = new Semaphore('commits of a link', 1, Number.POSITIVE_INFINITY);

  private constructor(deps: LinkDependencies, call: CallOptions, bucket: Stored<ReplicatedBucket>) {
    this.deps = deps;
    this.call = call;
    this.followedAtMs = deps.context.clock.monotonicMs();
    this.#bucket = bucket;
  }

  static async begin(deps: LinkDependencies, call: CallOptions): Promise<LinkRun> {
    const run = new LinkRun(deps, call, await findUnchanged(deps.context.kv, deps.bucket, call));
    run.#link = await readRecord(deps.context.kv, linkCodec, linkKey(deps.bucket.id, deps.source), call);
    return run;
  }

  /** Begins a run that neither reads nor writes the link's record, so the link keeps running. Repairs use it. */
  static async beside(deps: LinkDependencies, call: CallOptions): Promise<LinkRun> {
    const run = new LinkRun(deps, call, await findUnchanged(deps.context.kv, deps.bucket, call));
    run.#isBeside = true;
    return run;
  }

  get bucket(): ReplicatedBucket {
    return this.#bucket.record;
  }

  get link(): LinkRecord {
    return this.#link?.record ?? { token: '', appliedOfNext: 0 };
  }

  /** A writer merges the source's copy into its own. Any other site makes its copy equal to the source's. */
  get merges(): boolean {
    return isWriter(this.bucket.sites);
  }

  get ends(): LinkEnds {
    return { bucket: this.bucket.name, home: this.deps.source, replica: this.bucket.sites.self };
  }

  /** Asks the source about this bucket. If the connection is lost, the call is repeated for up to a minute. */
  ask<Q, A>(question: Question<Q, A>, request: Omit<Q, keyof BucketRequest>, call = this.call): Promise<A> {
    const { deps, bucket } = this;
    const partner = { deps, bucket, site: deps.source };
    return patiently({ clock: deps.context.clock, ...call }, () => askAbout(partner, question, request, call));
  }

  /** Rejects if damage may hide records of the source's catalog. */
  async confirmSource(): Promise<void> {
    const { deps, bucket, call } = this;
    const partner = { deps, bucket, site: deps.source };
    await patiently({ clock: deps.context.clock, ...call }, () => askLong(partner, confirmCatalog, {}, call));
  }

  /**
   * Commits together with the link's record. Resolves with undefined on success. Otherwise the caller must plan again;
   * the result is then the index of the failed expectation in `change.expect`, or -1 if the bucket's record has
   * changed.
   */
  commit(change: LinkCommit): Promise<number | undefined> {
    return this.#commitLock.use(1, () => this.#commit(change), this.call);
  }

  async #commit({ link, bucket, ...change }: LinkCommit): Promise<number | undefined> {
    const { kv, random } = this.deps.context;
    const key = linkKey(this.bucket.id, this.deps.source);
    const record = { ...this.link, ...link, token: newId<string>(random) };
    assertLinkChange(this.link, record);
    const next = { key, value: linkCodec.encode(record), record };
    const bucketPuts = bucket === undefined ? [] : [{ key: this.#bucket.key, value: bucketCodec.encode(bucket) }];
    const sameLink = this.#isBeside ? [] : [asRead(key, this.#link)];
    const expect = [...sameLink, unchanged(this.#bucket), ...(change.expect ?? [])];
    const put = [...(this.#isBeside ? [] : [{ key, value: next.value }]), ...bucketPuts, ...(change.put ?? [])];
    const result = await kv.commit({ ...change, expect, put }, this.call);
    if (!result.committed) {
      if (result.failed < sameLink.length) throw overtaken();
      if (result.failed === sameLink.length) this.#bucket = await findUnchanged(kv, this.bucket, this.call);
      return result.failed - sameLink.length - 1;
    }
    this.#link = next;
    this.deps.signals.notify(this.bucket.id);
    if (bucket !== undefined) this.#bucket = await findUnchanged(kv, this.bucket, this.call);
    return undefined;
  }

  /** Throws `conflict` if another process has changed the link. */
  async throwIfOvertaken(): Promise<void> {
    const now = await readRecord(this.deps.context.kv, linkCodec, linkKey(this.bucket.id, this.deps.source), this.call);
    if (now?.record.token !== this.#link?.record.token) throw overtaken();
  }

  /** Waits while the bucket's objects are being counted for a new quota. */
  async waitWhilePaused(): Promise<void> {
    while (this.bucket.pausedUntilMs !== undefined) {
      await this.endPauseOrSleep(this.bucket);
      await this.readBucket();
    }
  }

  /** Reads the bucket's record again. No commit may be planned meanwhile, because it would expect the new record. */
  async readBucket(): Promise<void> {
    this.#bucket = await findUnchanged(this.deps.context.kv, this.bucket, this.call);
  }

  /** Ends the bucket's pause if it has expired, and otherwise waits briefly. The caller must read the bucket again. */
  async endPauseOrSleep(bucket: BucketRecord): Promise<void> {
    const { kv, clock, stamps } = this.deps.context;
    await endPause(kv, bucket, stamps.next().modifiedAtMs, this.call).catch((error: unknown) => {
      if (!isCopysetError(error, 'busy')) throw error;
      return clock.sleep(pausePollMs, this.call);
    });
  }

  /** Plans and commits until the commit succeeds. */
  async transact(plan: () => LinkCommit | Promise<LinkCommit>): Promise<void> {
    for (let tries = 0; tries < maxTries; tries++) if ((await this.commit(await plan())) === undefined) return;
    throw tooManyConflicts(this.bucket.name);
  }
}

const pausePollMs = 100;
export const maxTries = 32;

function overtaken(): CopysetError {
  return new CopysetError('conflict', 'the link was changed by another process');
}

export function tooManyConflicts(bucket: string): CopysetError {
  return new CopysetError('conflict', `${maxTries} attempts to change bucket ${bucket} conflicted with other changes`);
}
