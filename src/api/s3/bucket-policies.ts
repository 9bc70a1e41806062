/** The authorizer's view of the buckets that one request uses. */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../base/errors.ts';
import type { BucketAccess } from '../../store/access/decide.ts';
import type { BucketSitesInfo } from '../../store/object/replication-info.ts';
import type { BucketInfo, ObjectStore } from '../../store/object/store.ts';

type BucketRules = BucketAccess & BucketSitesInfo & Partial<Pick<BucketInfo, 'id' | 'isRootOnly'>>;

/** Reads the policy and ACL of a bucket. Rejects with `not_found` if there is no such bucket. */
export type AccessOf = (bucket: string, options: CallOptions & { isForStranger?: boolean }) => Promise<BucketRules>;

export const ownerOnly: BucketRules = { policy: undefined, acl: 'private', hasObjectAcls: false };

/**
 * The bucket policies and ACLs that one request needs. Each bucket is read only once, so a concurrent change does not
 * affect the request.
 */
export class Policies {
  /** The buckets from which the rules were read. */
  readonly bucketIds = new Map<string, BucketInfo['id'] | 'missing'>();
  readonly #accessOf: AccessOf;
  readonly #read = new Map<string, BucketRules>();

  constructor(accessOf: AccessOf) {
    this.#accessOf = accessOf;
  }

  /** Returns the policy and ACL of a bucket. A bucket that does not exist or has not been read grants nothing. */
  get(bucket: string | undefined): BucketRules {
    return (bucket === undefined ? undefined : this.#read.get(bucket)) ?? ownerOnly;
  }

  get hasAny(): boolean {
    return this.#read.values().some(({ policy }) => policy !== undefined);
  }

  get hasReplicated(): boolean {
    for (const { sites } of this.#read.values()) if (sites !== undefined) return true;
    return false;
  }

  /** The name of a bucket that only the root key may use, if the request needs one. */
  get rootOnlyBucket(): string | undefined {
    for (const [name, { isRootOnly }] of this.#read) if (isRootOnly === true) return name;
    return undefined;
  }

  /** Reads where the bucket is replicated, and ignores its policy. A missing bucket is ignored, too. */
  async readSites(store: ObjectStore, bucket: string, options: CallOptions): Promise<void> {
    try {
      const { id, replicaOf, sites, ownSite } = await store.headBucket(bucket, options);
      this.bucketIds.set(bucket, id);
      this.#read.set(bucket, { ...ownerOnly, replicaOf, sites, ownSite });
    } catch (error) {
      if (!isCopysetError(error, 'not_found')) throw error;
    }
  }

  /**
   * Like `read`, but ignores a missing bucket. CreateBucket is about to create that bucket, and other operations fail
   * later with NoSuchBucket.
   */
  async readIfExists(bucket: string | undefined, options: CallOptions): Promise<void> {
    try {
      if (bucket !== undefined) await this.read(bucket, options);
    } catch (error) {
      if (!isCopysetError(error, 'not_found')) throw error;
    }
  }

  /** Rejects with `not_found` if there is no such bucket, and with `access.denied` if the policy is invalid. */
  async read(bucket: string, options: CallOptions): Promise<void> {
    if (this.#read.has(bucket)) return;
    try {
      const rules = await this.#accessOf(bucket, options);
      this.#read.set(bucket, rules);
      if (rules.id !== undefined) this.bucketIds.set(bucket, rules.id);
    } catch (cause) {
      if (isCopysetError(cause, 'not_found')) this.bucketIds.set(bucket, 'missing');
      const isAboutBucket = isCopysetError(cause, 'not_found', 'format.unknown_version');
      if (isAboutBucket || toCopysetError(cause).kind !== 'request') throw cause;
      throw new CopysetError('access.denied', `the policy of ${bucket} is not valid`, { cause });
    }
  }
}
