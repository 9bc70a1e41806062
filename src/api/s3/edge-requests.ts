/**
 * The two ends of S3 requests at an edge (docs/design/edges.md). The edge serves the reads that it can authorize
 * itself, and forwards everything else without looking at its signature. The upstream does not trust the edge.
 */

import { CopysetError, throwIfBug } from '../../base/errors.ts';
import { KiB } from '../../base/units.ts';
import type { Wrapper } from '../../base/wrapper.ts';
import { splitTarget } from '../../contracts/s3/sigv4/canonical.ts';
import type { BucketIds } from '../../contracts/storage/ids.ts';
import type { Identity } from '../../store/access/credentials.ts';
import { edgeOfKey } from '../../store/access/credentials.ts';
import type { ReadPlan } from '../../store/object/read-plan.ts';
import type { ObjectInfo, ObjectStore } from '../../store/object/store.ts';
import { isReadBatch } from './batch/sender.ts';
import { s3Error } from './errors.ts';
import type { ForwardedRequest } from './forwarded-request.ts';
import type { Destination } from './forwarding.ts';
import { isHubRequest, parseHubTarget } from './hub-api.ts';
import type { ReplyBody } from './operation.ts';
import { parseHead, type RequestHead, type Target } from './request.ts';
import { unverifiedAccessKeyId } from './signature/authenticate.ts';

/** What the S3 API of an edge needs to know. Its store rejects with `site.not_home` whatever must be forwarded. */
export type EdgeView = {
  /** The only access key that the edge knows. */
  readonly accessKeyId: string;
  /** Returns how old the edge's list of the bucket is, or undefined if the edge does not serve the bucket. */
  ageMsOf(bucket: string): number | undefined;
  /** An older list serves no anonymous request, because the bucket may have been closed since. */
  readonly publicMaxAgeMs: number;
};

export type EdgeRoute = {
  /** The headers of a reply from the edge itself. Undefined if the request must be forwarded. */
  readonly headers: Readonly<Record<string, string>> | undefined;
  readonly destination: Destination;
};

function isRead(head: RequestHead): boolean {
  return head.method === 'GET' || head.method === 'HEAD' || isReadBatch(head);
}

export function routeAtEdge(edge: EdgeView, head: RequestHead, domains: readonly string[]): EdgeRoute {
  const isHub = isHubRequest(head, domains);
  // Every PUT of the Hub API belongs to an upload that is not committed yet.
  const { bucket, isUpload, isUnknownSetting, isLock }: Subject = isHub
    ? { ...parseHubTarget(head.target), isUpload: true }
    : describe(head, domains);
  const ageMs = bucket === undefined ? undefined : edge.ageMsOf(bucket);
  // The edge may begin to serve the bucket while a write is under way.
  const isVisibleChange = !isRead(head) && !(isUpload && head.method === 'PUT');
  const destination = {
    site: 'upstream',
    isHome: true,
    isUpstream: true,
    changes: isVisibleChange ? bucket : undefined,
    asksForLock: isLock && head.method === 'POST',
  };
  const unverified = unverifiedAccessKeyId(head);
  const isOwnKey = unverified === edge.accessKeyId;
  // The upstream does not know which buckets the edge's key may list.
  if (bucket === undefined) return { headers: isOwnKey && isRead(head) ? {} : undefined, destination };
  // Only the hub knows its routes and tokens. It rejects what must be forwarded.
  const isLocal = isHub || (isRead(head) && (isOwnKey || unverified === undefined) && !isUpload && !isUnknownSetting);
  if (!isLocal || ageMs === undefined || head.headers.has('x-copyset-read')) return { headers: undefined, destination };
  return { headers: { 'x-copyset-view-age': String(Math.ceil(ageMs / 1000)) }, destination };
}

/** Runs at an edge, for an anonymous request. Throws `site.not_home` if the upstream must judge it. */
export function requireRecentView(edge: EdgeView | undefined, bucket: string): void {
  if (edge === undefined || (edge.ageMsOf(bucket) ?? Number.POSITIVE_INFINITY) <= edge.publicMaxAgeMs) return;
  throw new CopysetError('site.not_home', `Only the edge's upstream knows whether bucket ${bucket} is still public`);
}

/** The settings that an edge's record of a bucket lacks; see store/catalog/records/bucket.ts. */
const unknownSettings = ['tagging', 'encryption', 'notification'];

type Subject = {
  readonly bucket?: string | undefined;
  readonly isUpload: boolean;
  readonly isUnknownSetting?: boolean;
  readonly isLock?: boolean;
};

function describe(head: RequestHead, domains: readonly string[]): Subject {
  try {
    const { target, query } = parseHead(head, domains);
    const isUnknownSetting = target.level === 'bucket' && unknownSettings.some((name) => query.has(name));
    const isUpload = query.has('uploadId') || query.has('uploads');
    return { bucket: bucketOf(target), isUpload, isUnknownSetting, isLock: query.has('copyset-lock') };
  } catch (error) {
    throwIfBug(error); // The request gets this error when it is served.
    return { isUpload: false };
  }
}

function bucketOf(target: Target): string | undefined {
  return target.level === 'service' ? undefined : target.bucket;
}

/** Runs at the upstream, before anything else. It refuses the requests that the authorizer would not see or judge. */
export function checkFromEdge({ method, target, domains }: ForwardedRequest, ownDomains: readonly string[]): void {
  const refuse = (problem: string) =>
    new CopysetError('request.invalid', `The upstream refuses the request. ${problem}`);
  // With other domains, an edge could make a signed request name another bucket.
  const foreign = domains.find((domain) => !ownDomains.includes(domain));
  if (foreign !== undefined) throw refuse(`${foreign} is not in its host-domains`);
  if (method === 'OPTIONS' || !target.startsWith('/')) throw refuse('An edge does not send such requests');
  // The edge would see the temporary credentials, and its own key must not get any.
  const isForBucket = /^\/\?(delete|copyset-(get|head|put|copy))=?$/.test(target);
  const isForService = method === 'POST' && splitTarget(target).path === '/' && !isForBucket;
  if (isForService) throw refuse('Send requests for temporary credentials to the upstream itself');
}

/**
 * Runs at the upstream. A stolen edge can send requests without a signature or with the edge's key. Those
 * may only read the edge's buckets, whatever a bucket policy or an ACL allows. Returns whether the request is one.
 */
export function limitToEdge(head: RequestHead, target: Target, identity: Identity): boolean {
  const edge = head.forwarded?.edge;
  if (edge === undefined) return false;
  if (identity.kind !== 'anonymous' && identity.accessKeyId !== edge.accessKeyId) {
    if (edgeOfKey(identity.accessKeyId) === undefined) return false;
    throw s3Error('InvalidAccessKeyId');
  }
  if (isRead(head) && edge.buckets.has(bucketOf(target) ?? '')) return true;
  throw notGranted();
}

/** Completes `limitToEdge` once the bucket has been read. Another bucket may have taken its name meanwhile. */
export function requireGranted({ forwarded }: RequestHead, found: BucketIds): void {
  for (const [name, id] of found) if (forwarded?.edge?.buckets.get(name) !== id) throw notGranted();
}

function notGranted(): CopysetError {
  return s3Error(
    'AccessDenied',
    "Without a key of the upstream, a request through an edge can only read the edge's buckets",
  );
}

/** Runs at the upstream. Returns whether an edge has forwarded a request that is signed with its own key. */
export function hasEdgesKey({ forwarded }: RequestHead, identity: Identity): boolean {
  return identity.kind !== 'anonymous' && identity.accessKeyId === forwarded?.edge?.accessKeyId;
}

/**
 * Every machine of an edge has the edge's key, so that key must not make the site decrypt anything. SSE-C is the
 * exception, because its client supplies the secret.
 */
export function withoutDecryption(store: ObjectStore): Wrapper<ObjectStore> {
  return {
    head: async (...query) => unlessEncrypted(await store.head(...query)),
    get: async (...query) => {
      // A reader holds nothing until it is read.
      const reader = await store.get(...query);
      unlessEncrypted(reader.info);
      return reader;
    },
    // `limitToEdge` has already refused requests that write, including copies.
    createBucket: store.createBucket,
    changeBucket: store.changeBucket,
    deleteBucket: store.deleteBucket,
    put: store.put,
    delete: store.delete,
    copy: store.copy,
    changeObject: store.changeObject,
    createUpload: store.createUpload,
    putPart: store.putPart,
    copyPart: store.copyPart,
    completeUpload: store.completeUpload,
    abortUpload: store.abortUpload,
    acquireLock: store.acquireLock,
    renewLock: store.renewLock,
    releaseLock: store.releaseLock,
    // These calls return no content of objects.
    headBucket: store.headBucket,
    freeQuota: store.freeQuota,
    formatLevel: store.formatLevel,
    listBuckets: store.listBuckets,
    list: store.list,
    listVersions: store.listVersions,
    listParts: store.listParts,
    listUploads: store.listUploads,
    listLocks: store.listLocks,
  };
}

function unlessEncrypted(info: ObjectInfo): ObjectInfo {
  if (info.encryption === undefined || info.encryption.kind === 'sse-c') return info;
  const advice = 'Use an access key of the site, which `copyset key create` makes';
  throw s3Error('AccessDenied', `The key of an edge cannot read encrypted objects. ${advice}`);
}

/** Sending an object of this size costs less than the further call with which the edge would fetch it. */
const maxStreamedBytes = 64 * KiB;

/** Runs at the upstream, after a request was authorized. Returns undefined if the body itself must be sent. */
export function planInsteadOf(body: ReplyBody, { forwarded }: RequestHead): ReadPlan | undefined {
  if (forwarded?.acceptsPlan !== true || body.kind !== 'buffers') return undefined;
  const plan = body.reader.plan?.();
  if (plan === undefined || forwarded.edge?.buckets.get(plan.bucketName) !== plan.bucket) return undefined;
  const isCached = plan.version.bytes > maxStreamedBytes && plan.version.encryption?.kind !== 'sse-c';
  return isCached ? forwarded.edge.issuePlan(plan) : undefined;
}

/** The error for a read with an edge's key that only the bucket's home could serve. The home does not know that key. */
export function needsOwnCopy(home: string): CopysetError {
  return new CopysetError(
    'site.not_home',
    `Only site ${home} can serve this request, and it is not the edge's upstream`,
  );
}
