/**
 * An S3 request on its way from a replica to the bucket's home. The S3 API of the replica calls a `Forward` of `site`,
 * which carries the request to the home and calls the `Forward` of the S3 API there.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import type { PooledBuffer } from '../../base/streams/byte-source.ts';
import type { BucketIds } from '../../contracts/storage/ids.ts';
import type { ReadPlan } from '../../store/object/read-plan.ts';
import type { GetOptions, ObjectReader } from '../../store/object/store.ts';

export type ForwardedRequest = {
  /** The site at the other end: the home if the request is sent, and the replica if it is received. */
  readonly site: string;
  readonly requestId: string;
  readonly method: string;
  /** The path and the query, exactly as the client signed them. */
  readonly target: string;
  /** Names alternate with their values. */
  readonly headers: readonly string[];
  /** The domains of the replica's virtual-hosted names. The home may have others. */
  readonly domains: readonly string[];
  readonly clientAddress: string;
  /** Further addresses from which the request may come. They can only take rights away. */
  readonly otherAddresses?: readonly string[] | undefined;
  /** Whether the client uses TLS. */
  readonly isSecure: boolean;
  readonly tlsVersion?: string | undefined;
  /** The sender is an edge that can serve a body from a read plan. */
  readonly acceptsPlan?: boolean | undefined;
  /**
   * Set if the sender does not know the request's team. It has no capacity for these teams, so they must be deferred.
   */
  readonly fullTeams?: readonly string[] | undefined;
  /** The receiving site sets this field if the sender is one of its edges. */
  readonly edge?: ForwardingEdge | undefined;
};

/** The access key and the buckets of an edge. */
export type ForwardingEdge = {
  readonly accessKeyId: string;
  readonly buckets: BucketIds;
  /** Turns the plan of a reader into one that the edge may get, and with which it can fetch the blocks. */
  readonly issuePlan: (plan: ReadPlan) => ReadPlan;
};

export type ForwardOptions = CallOptions & {
  /** The verified team that is charged for the request. Without one, an edge asks the other site for it. */
  readonly team?: string | undefined;
  /** Is called once, before the reply, with the team that the other site has found. */
  readonly onTeam?: ((team: string) => void) | undefined;
  /** Requests whose team is not known yet are queued under this name. */
  readonly likelyClient?: string | undefined;
  /** If the home may have changed this bucket, the reply waits until this site has the change. */
  readonly changes?: string | undefined;
  /** The object in that bucket that the request names in its path or form. */
  readonly changedKey?: string | undefined;
  /** The request asks for a lock in that bucket. It fails unless this site has caught up with the grant. */
  readonly asksForLock?: boolean | undefined;
  /** With `on request`, the body is read only when the home asks for it. The default is `none`. */
  readonly body?: 'none' | 'at once' | 'on request' | undefined;
};

export type ForwardedReply = {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  /** The objects that the request has changed or judged. Even an empty list replaces `changedKey`. */
  readonly changedKeys?: readonly string[] | undefined;
  /** If the reply has a plan, `body` is empty, and the headers describe the body that follows from the plan. */
  readonly plan?: ReadPlan | undefined;
  /** The request was not started, because its team is one of `fullTeams`. The reply is a `SlowDown`. */
  readonly isDeferred?: boolean | undefined;
  /** Rejects if the reply is cut off. The caller must read it to its end, or end the iteration. */
  readonly body: AsyncIterable<PooledBuffer>;
};

/**
 * Lets another site serve a request. No wrapper applies to these calls: that site authorizes, audits and guards the
 * request like one of its own clients, and it issues a plan only after that.
 */
export type Forwarder = {
  readonly forward: Forward;
  /** Only an edge has this function. It opens the one body that the plan describes, and keeps nothing of the plan. */
  readonly openPlan?:
    | ((plan: ReadPlan, options?: Pick<GetOptions, 'requester' | 'signal'>) => Promise<ObjectReader>)
    | undefined;
};

/** Resolves when the head of the reply has arrived. The request may have had its effect although this rejects. */
export type Forward = (
  request: ForwardedRequest,
  body: AsyncIterable<PooledBuffer>,
  options?: ForwardOptions,
) => Promise<ForwardedReply>;

/** Whether the request is a read without a body, which can be sent a second time. */
export function isRepeatable({ method }: ForwardedRequest, { body = 'none' }: ForwardOptions): boolean {
  return (method === 'GET' || method === 'HEAD') && body === 'none';
}
