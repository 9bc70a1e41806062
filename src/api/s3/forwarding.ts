/**
 * Decides which site serves a request for a replicated bucket, and sends the request there. This site only checks the
 * signature. The other site receives the original request, and authorizes it like one of its own clients.
 *
 * - A replica serves reads, and forwards everything else to the bucket's home.
 * - A writer of a multi-primary bucket also serves ordinary writes. Conditional writes, tags, ACLs, settings, locks
 *   and writes with a fencing token still go to the home.
 * - In a multi-primary bucket, a multipart upload stays in the site where it began. Its id names that site.
 *
 * A wrong choice is harmless, because the catalog rejects with `site.not_home` whatever this site may not commit.
 */

import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { isHeaderName, isHeaderValue } from '../../base/net/header-syntax.ts';
import type { ByteSource, PooledBuffer } from '../../base/streams/byte-source.ts';
import { copiesOf } from '../../base/streams/byte-stages.ts';
import { currentTeam } from '../../base/teams/current-team.ts';
import { KiB } from '../../base/units.ts';
import type { BucketSitesInfo } from '../../store/object/replication-info.ts';
import { isReadBatch } from './batch/sender.ts';
import type { Policies } from './bucket-policies.ts';
import { s3Error } from './errors.ts';
import { writeConditions } from './fields/conditions.ts';
import { parseUploadId } from './fields/values.ts';
import { hasFormBody } from './form/form.ts';
import { maxFieldBytes } from './form/form-reader.ts';
import type { ForwardedRequest, Forwarder, ForwardOptions } from './forwarded-request.ts';
import type { AnyOperation, Reply } from './operation.ts';
import type { HeaderFields, RequestHead } from './request.ts';

export type Destination = {
  readonly site: string;
  /** Whether the site is the bucket's home. Otherwise it is the writer in which an upload began. */
  readonly isHome: boolean;
  /** Whether this server is an edge, and the site is its upstream. */
  readonly isUpstream?: boolean | undefined;
  /** The bucket that the request may change visibly. */
  readonly changes: string | undefined;
  /** The object that the request may change, unless only its body names it. */
  readonly changedKey?: string | undefined;
  readonly asksForLock?: boolean | undefined;
};

type Request = {
  readonly operation: AnyOperation;
  readonly head: RequestHead;
  readonly query: ReadonlyMap<string, string>;
  readonly bucket: string;
  readonly key: string | undefined;
  /** The other buckets that the request reads, which is the source of a copy. */
  readonly sources: readonly string[];
  readonly policies: Policies;
  /** Set if the request has turned out to be conditional, although its headers are not. */
  readonly needsHome?: boolean | undefined;
  /** Set for an entry of a batch. A site that has forwarded the batch has not seen the sources of its copies. */
  readonly isEntry?: boolean | undefined;
};

/**
 * These operations tell a client that the bucket exists and in which region, so each site answers for itself. The
 * exception is a standby that is not current, because the home may have deleted the bucket without it.
 */
const localOperations: ReadonlySet<string> = new Set(['CreateBucket', 'HeadBucket', 'GetBucketLocation']);

/** Every writer serves these operations, unless they are conditional. */
const writerOperations: ReadonlySet<string> = new Set([
  'PutObject',
  'PostObject',
  'CopyObject',
  'PutCopysetBatch',
  'PutObjectExtract',
  'CopyCopysetBatch',
  'DeleteObject',
  'DeleteObjects',
  'CreateMultipartUpload',
  'ListMultipartUploads',
]);

/** No replica shows open uploads, so these operations neither read nor change anything that another site shows. */
const uploadOperations: ReadonlySet<string> = new Set([
  'CreateMultipartUpload',
  'UploadPart',
  'UploadPartCopy',
  'AbortMultipartUpload',
  'ListParts',
  'ListMultipartUploads',
]);

/**
 * Returns undefined if this site serves the request, and an error if no site can serve it. That error tells how the
 * buckets are replicated, so only an authorized sender may get it. Throws if the sites disagree about their roles.
 */
export function chooseDestination(request: Request): Destination | CopysetError | undefined {
  const { operation, head, bucket, sources, policies } = request;
  if (isFromSite(head)) requireShared(request, head.forwarded?.site ?? '');
  const site = request.query.has('uploadId') ? chooseForUpload(request) : chooseHome(request);
  if (typeof site !== 'string') return site;
  // A request is never forwarded a second time.
  if (isFromSite(head)) throw hasMoved(site);
  const isHome = site === policies.get(bucket).replicaOf?.home;
  for (const source of sources) {
    // The other site may have another bucket of that name.
    const { replicaOf, writers } = policies.get(source);
    if (replicaOf?.home === site || writers?.includes(site) === true) continue;
    return foreignSource(bucket, source, `site ${site}`);
  }
  // A grant counts as a change, so that the new holder of a lock reads here what the one before has written.
  const isInvisible =
    isRead(operation) ||
    uploadOperations.has(operation.name) ||
    ['RenewCopysetLock', 'CreateBucket'].includes(operation.name);
  if (isInvisible) return { site, isHome, changes: undefined };
  // The name of a lock is no object.
  return {
    site,
    isHome,
    changes: bucket,
    changedKey: operation.name.endsWith('CopysetLock') ? undefined : request.key,
    asksForLock: operation.name === 'AcquireCopysetLock',
  };
}

function foreignSource(bucket: string, source: string, site: string): CopysetError {
  const problem = `This copy to bucket ${bucket} is made in ${site}, and ${source} is not replicated from there`;
  return s3Error('InvalidRequest', `${problem}. Download the object and upload it instead of copying it`);
}

/** A request from an edge counts as that of a client, so it may be forwarded to the home. */
function isFromSite({ forwarded }: RequestHead): boolean {
  return forwarded !== undefined && forwarded.edge === undefined;
}

function isRead(operation: AnyOperation): boolean {
  const { method } = operation.batchOf ?? operation;
  return method === 'GET' || method === 'HEAD';
}

/** Returns the home if this site is a replica that cannot serve the request. */
function chooseHome({ operation, head, bucket, policies, needsHome }: Request): string | undefined {
  const { replicaOf } = policies.get(bucket);
  if (replicaOf === undefined) return undefined;
  const { home, isIncomplete, isWriter, failsOver } = replicaOf;
  if (localOperations.has(operation.name)) return isIncomplete && failsOver === true ? home : undefined;
  if (isIncomplete || needsHome === true || isFromSite(head)) return home;
  if (operation.name === 'ListCopysetLocks') return home;
  if (writerOperations.has(operation.name))
    return isWriter && (isRead(operation) || !head.headers.hasAny(writeConditions)) ? undefined : home;
  // The home may still lack a writer's latest writes, so a writer does not ask it.
  return isRead(operation) && (isWriter || head.headers.get('x-copyset-read') !== 'home') ? undefined : home;
}

/** Returns the site that has the upload, unless it is this site. An id without a site belongs to the home. */
function chooseForUpload({ operation, head, query, bucket, policies }: Request): string | CopysetError | undefined {
  const info = policies.get(bucket);
  const { replicaOf, sites: [home] = [], ownSite = replicaOf === undefined ? home : undefined } = info;
  const { site = home } = parseUploadId(query.get('uploadId') ?? '') ?? {};
  if (site === undefined || home === undefined) return undefined;
  // A new home may have inherited the upload.
  if (info.writers === undefined) return replicaOf?.home;
  if (!(site === ownSite ? acceptsWrites(info) : info.writers.includes(site))) {
    // The home may know of a writer or a move that this site has not heard of yet.
    if (site !== ownSite && replicaOf !== undefined) return home;
    const problem = `The upload began in site ${site}, which no longer accepts writes to bucket ${bucket}`;
    return s3Error('NoSuchUpload', `${problem}. Start the upload again`);
  }
  if (site !== home && operation.name === 'CompleteMultipartUpload' && head.headers.hasAny(writeConditions)) {
    const problem = `Only the bucket's home site ${home} decides conditions, but the upload began in site ${site}`;
    return s3Error('NotImplemented', `${problem}. Begin it in site ${home}, or write the object with a single PUT`);
  }
  return site === ownSite ? undefined : site;
}

function acceptsWrites({ replicaOf }: BucketSitesInfo): boolean {
  return replicaOf?.isWriter ?? true;
}

/** The site that has forwarded the request may not know yet that the replication has ended, or a home has moved. */
function requireShared({ bucket, sources, policies, isEntry }: Request, sender: string): void {
  for (const name of [bucket, ...sources]) {
    const info = policies.get(name);
    const isUsable = info.sites?.includes(sender) === true && info.replicaOf?.isWriter !== false;
    if (isEntry === true && name !== bucket && !isUsable) throw foreignSource(bucket, name, 'its home site');
    if (info.sites?.includes(sender) !== true) {
      const problem = `The site that was the home of bucket ${name} no longer replicates it to site ${sender}`;
      throw new CopysetError('site.not_home', `${problem}; try again`);
    }
    if (name !== bucket && info.replicaOf?.isWriter === false) throw hasMoved(info.replicaOf.home);
  }
}

/** The error for a request that has reached the wrong site, and cannot be sent on. */
export function hasMoved(site: string): CopysetError {
  const problem = `The bucket's home or its writers have just changed, and site ${site} now serves this request`;
  return new CopysetError('site.not_home', `${problem}; try again`);
}

/** Refuses to copy from an incomplete replica, which may lack the object or have one that was deleted. */
export function requireCompleteSources({ sources, policies }: Request): void {
  for (const source of sources) {
    const { replicaOf } = policies.get(source);
    if (replicaOf?.isIncomplete !== true) continue;
    const problem = `Bucket ${source} is still being copied from its home site ${replicaOf.home}`;
    throw new CopysetError('site.not_home', `${problem}; try again later, or download the object and upload it`);
  }
}

export type Sending = Destination &
  Pick<ForwardOptions, 'team' | 'onTeam' | 'likelyClient' | 'signal'> &
  Pick<ForwardedRequest, 'requestId' | 'domains' | 'clientAddress' | 'otherAddresses' | 'isSecure' | 'tlsVersion'> & {
    readonly source: ByteSource;
  };

/** Sending a body of this size in vain costs less than the round trip in which the other site would ask for it. */
const smallBodyBytes = 256 * KiB;

/** Resolves with the other site's reply. Rejects with a message that names the site if there is no reply. */
export async function forward(forwarder: Forwarder | undefined, head: RequestHead, sending: Sending): Promise<Reply> {
  const { isHome, isUpstream, changes, changedKey, asksForLock, ...rest } = sending;
  const { team, onTeam, likelyClient, signal, source, ...origin } = rest;
  const openPlan = isUpstream ? forwarder?.openPlan : undefined;
  const acceptsPlan = (openPlan !== undefined && (head.method === 'GET' || isReadBatch(head))) || undefined;
  const request = { ...origin, method: head.method, target: head.target, headers: head.headers.raw(), acceptsPlan };
  try {
    if (forwarder === undefined) throw new CopysetError('site.unreachable', 'This site is in no group');
    const when = whenToSend(head.headers);
    // A stranger's request must not occupy the link while the other site waits for what its decision needs.
    const readsAhead = team === undefined && (when === 'at once' || (when === 'on request' && hasFormBody(head)));
    const sent = readsAhead ? await readAhead(source, maxFieldBytes) : copiesOf(source);
    const options = { changes, changedKey, asksForLock, team, onTeam, likelyClient, signal, body: when };
    const { status, headers, body, plan } = await forwarder.forward(request, sent, options);
    // An invalid header from the other site could split the response.
    const valid = Object.entries(headers).filter(([name, value]) => isHeaderName(name) && isHeaderValue(value));
    const reply = { status, headers: Object.fromEntries(valid) };
    if (plan === undefined || openPlan === undefined) return { ...reply, body: { kind: 'stream', buffers: body } };
    // The body is empty. Reading its end frees the connection for other requests.
    for await (const piece of body) piece.release();
    const requester = { key: '', address: origin.clientAddress, team: currentTeam() };
    const reader = await openPlan(plan, { requester, signal });
    return { ...reply, body: { kind: 'buffers', bytes: plan.to - plan.from, reader } };
  } catch (cause) {
    if (!isCopysetError(cause, 'site.unreachable', 'site.refused', 'not_serving')) throw cause;
    const problem = cause.code === 'site.refused' ? 'refuses this site' : 'cannot be reached';
    const need = isHome ? "This request needs the bucket's home site" : 'The upload began in site';
    const site = isUpstream ? "This request needs the edge's upstream" : `${need} ${request.site}`;
    const message = `${site}, which ${problem}; try again`;
    throw new CopysetError(cause.code, message, { cause, details: { s3: 'ServiceUnavailable' } });
  }
}

/** Resolves with the same body when `bytes` of it have arrived, or all of a shorter one. */
async function readAhead(source: ByteSource, bytes: number): Promise<AsyncIterable<PooledBuffer>> {
  const rest = copiesOf(source);
  const first: PooledBuffer[] = [];
  for (let missing = bytes; missing > 0;) {
    const next = await rest.next();
    if (next.done === true) break;
    first.push(next.value);
    missing -= next.value.bytes.byteLength;
  }
  return (async function* () {
    yield* first.splice(0);
    yield* rest;
  })();
}

function whenToSend(headers: HeaderFields): ForwardOptions['body'] {
  const bytes = headers.has('transfer-encoding')
    ? Number.POSITIVE_INFINITY
    : Number(headers.get('content-length') ?? 0);
  if (bytes === 0) return 'none';
  return bytes > smallBodyBytes && headers.has('expect') ? 'on request' : 'at once';
}
