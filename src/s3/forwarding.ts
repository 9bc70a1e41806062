/**
 * Decides which requests for a replicated bucket go to its home, and sends them there. The replica only checks the
 * signature. The home receives the original request, and authorizes it like one of its own clients.
 */
import { CopysetError, isCopysetError } from '../base/errors.ts';
import { KiB } from '../base/units.ts';
import type { ForwardedRequest, ForwardOptions } from '../object/forwarded-request.ts';
import type { BodySource, ObjectStore } from '../object/store.ts';
import type { Policies } from './bucket-policies.ts';
import { s3Error } from './errors.ts';
import type { AnyOperation, Reply } from './operation.ts';
import type { HeaderFields, RequestHead } from './request.ts';

/** The home to which a request goes, and the bucket that the request may change visibly. */
export type Destination = { readonly home: string; readonly changes: string | undefined };

type Request = {
  readonly operation: AnyOperation;
  readonly head: RequestHead;
  readonly bucket: string;
  /** The other buckets that the request reads, which is the source of a copy. */
  readonly sources: readonly string[];
  readonly policies: Policies;
};

/** These operations tell a client that the bucket exists and in which region, so each site answers for itself. */
const localOperations: ReadonlySet<string> = new Set(['CreateBucket', 'HeadBucket', 'GetBucketLocation']);

/** Only the home knows the open uploads. These operations change nothing that a replica shows. */
const uploadOperations: ReadonlySet<string> = new Set([
  'CreateMultipartUpload',
  'UploadPart',
  'UploadPartCopy',
  'AbortMultipartUpload',
  'ListParts',
  'ListMultipartUploads',
]);

/** Returns undefined if this site serves the request. Throws if no site can serve it. */
export function chooseDestination(request: Request): Destination | undefined {
  const { operation, head, bucket, sources, policies } = request;
  const { replicaOf } = policies.get(bucket);
  if (head.forwarded !== undefined) requireHome(request, head.forwarded.site);
  if (replicaOf === undefined || localOperations.has(operation.name)) return undefined;
  const { home, isIncomplete } = replicaOf;
  for (const source of sources) {
    // The home may have another bucket of that name.
    if (policies.get(source).replicaOf?.home === home) continue;
    const problem = `Bucket ${bucket} is written at its home site ${home}, and ${source} is not replicated from there`;
    throw s3Error('InvalidRequest', `${problem}. Download the object and upload it instead of copying it`);
  }
  if (uploadOperations.has(operation.name)) return { home, changes: undefined };
  if (operation.method !== 'GET' && operation.method !== 'HEAD') return { home, changes: bucket };
  return isIncomplete || head.headers.get('x-copyset-read') === 'home' ? { home, changes: undefined } : undefined;
}

/** The replica may not know yet that the replication has ended. A request is never forwarded a second time. */
function requireHome({ bucket, sources, policies }: Request, replica: string): void {
  for (const name of [bucket, ...sources]) {
    const { replicaOf, sites = [] } = policies.get(name);
    if (replicaOf === undefined && sites.includes(replica)) continue;
    const problem = `The site that was the home of bucket ${name} no longer replicates it to site ${replica}`;
    throw new CopysetError('site.not_home', `${problem}; try again`);
  }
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
  Pick<ForwardOptions, 'key' | 'signal'> &
  Pick<ForwardedRequest, 'requestId' | 'domains' | 'clientAddress' | 'isSecure'> & { readonly source: BodySource };

/** Sending a body of this size in vain costs less than the round trip in which the home would ask for it. */
const smallBodyBytes = 256 * KiB;

/** Resolves with the home's reply. Rejects with a message that names the home if there is no reply. */
export async function forward(store: ObjectStore, head: RequestHead, sending: Sending): Promise<Reply> {
  const { home, changes, key, signal, source, ...origin } = sending;
  const request = { ...origin, site: home, method: head.method, target: head.target, headers: head.headers.raw() };
  try {
    if (store.forward === undefined) throw new CopysetError('site.unreachable', 'This site is in no group');
    const options = { changes, key, signal, body: whenToSend(head.headers) };
    const { status, headers, body } = await store.forward(request, source, options);
    return { status, headers, body: { kind: 'stream', buffers: body } };
  } catch (cause) {
    if (!isCopysetError(cause, 'site.unreachable', 'site.refused', 'not_serving')) throw cause;
    const problem = cause.code === 'site.refused' ? 'refuses this site' : 'cannot be reached';
    const message = `This request needs the bucket's home site ${home}, which ${problem}; try again`;
    throw new CopysetError(cause.code, message, { cause, details: { s3: 'ServiceUnavailable' } });
  }
}

function whenToSend(headers: HeaderFields): ForwardOptions['body'] {
  const bytes = headers.has('transfer-encoding')
    ? Number.POSITIVE_INFINITY
    : Number(headers.get('content-length') ?? 0);
  if (bytes === 0) return 'none';
  return bytes > smallBodyBytes && headers.has('expect') ? 'on request' : 'at once';
}
