/** What can be said about a batch before its body is read. */
import { s3Error } from '../errors.ts';
import type { AnyOperation } from '../operation.ts';
import type { RequestHead } from '../request.ts';
import type { Authenticated } from '../signature/authenticate.ts';
import type { Client } from '../trusted-proxies.ts';

/** Whether the request is a batch that changes nothing. No other operation has such a target. */
export function isReadBatch({ method, target }: Pick<RequestHead, 'method' | 'target'>): boolean {
  return method === 'POST' && /^\/([a-z0-9.-]+\/?)?\?copyset-(get|head)=?$/.test(target);
}

/**
 * The keys of a batch are in its body. Whoever has a signature that does not cover the body can use it for any keys, so
 * such a signature must neither be in a URL nor be seen on its way. MinIO's form is the exception, because SDKs send it
 * as a PutObject, whose body they do not sign with TLS.
 */
export function requireSignedEntries(request: Authenticated, operation: AnyOperation, client: Client): void {
  const { identity, head, mode, signedHeaders = [] } = request;
  if (identity.kind === 'anonymous') return;
  if (!head.headers.has('authorization'))
    throw s3Error('AccessDenied', 'A batch cannot use a presigned URL; sign it with the header Authorization');
  if (!mode.kind.startsWith('unsigned') || signedHeaders.includes('content-md5')) return;
  if (operation.name === 'PutObjectExtract' && client.isSecure && head.forwarded?.edge === undefined) return;
  throw s3Error('AccessDenied', 'The signature of a batch must cover its body; send its hash as x-amz-content-sha256');
}
