/**
 * The contract for the Hugging Face Hub API, which shares the port of the S3 API and therefore its TLS, limits, logs
 * and load balancers. The module `hub` implements it.
 */

import { utf8 } from '../../base/bytes.ts';
import type { ByteSource } from '../../base/streams/byte-source.ts';
import type { Requester } from '../../base/teams/fair-shares.ts';
import { splitTarget } from '../../contracts/s3/sigv4/canonical.ts';
import type { Identity } from '../../store/access/credentials.ts';
import type { BeginAccessChange } from './access-changes.ts';
import type { S3Failure } from './errors.ts';
import type { Outcome } from './http/request-record.ts';
import type { Reply } from './operation.ts';
import { bucketOfHost, type RequestHead } from './request.ts';
import type { Transfer } from './transfer-memory.ts';
import type { Client } from './trusted-proxies.ts';

/** A request to the S3 port that is not an S3 request. Nobody has authenticated it yet. */
export type SideCall = {
  readonly head: RequestHead;
  readonly client: Client;
  readonly source: ByteSource;
  readonly link: Transfer['link'];
  readonly requestId: string;
  /** Aborts when the client disconnects. */
  readonly signal: AbortSignal;
  /** Gets what the logs and metrics need, as soon as it is known. */
  readonly outcome: Outcome;
  /** Call this before an authorized change. It waits while the audit queue is full, or rejects with `busy`. */
  readonly beginChange: () => Promise<void> | undefined;
  readonly beginAccessChange: BeginAccessChange;
  /** Waits until the verified sender may start, or rejects with `busy`. Charge the request's memory to the result. */
  admit(identity: Identity): Promise<Requester>;
  /** Call this before waiting for another server. That wait would otherwise make this server delay requests. */
  readonly stopCountingAsLoad: () => void;
};

export type HubApi = {
  /** Returns the access key id in the request's token, without verifying it. Never throws. */
  unverifiedKey(head: RequestHead): string | undefined;
  /**
   * A failure becomes an error response, and is reported in the call's `outcome`. The call rejects only at an edge,
   * with `site.not_home`, if the upstream must serve the request.
   */
  serve(call: SideCall): Promise<Reply>;
};

/** A bucket name cannot contain an underscore. In a virtual-hosted request, however, the path is a key. */
export function isHubRequest({ target, headers, forwarded }: RequestHead, ownDomains: readonly string[]): boolean {
  if (!target.startsWith('/_hf/')) return false;
  return bucketOfHost(headers.all('host'), forwarded?.domains ?? ownDomains) === undefined;
}

/** Splits `/_hf/BUCKET/PATH?QUERY`. The name of the bucket may be invalid, and the path is not decoded. */
export function parseHubTarget(target: string) {
  const { path, query } = splitTarget(target);
  const [, , bucket = '', ...rest] = path.split('/');
  return { bucket, path: `/${rest.join('/')}`, query: new URLSearchParams(query) };
}

/** Returns an error in the form that the clients of the Hub API show to their users. */
export function hubFailureReply({
  status,
  message,
  headers,
}: Pick<S3Failure, 'status' | 'message' | 'headers'>): Reply {
  const own = { 'content-type': 'application/json', 'x-error-message': message.replace(/[^ -~]/g, '?').slice(0, 1000) };
  const body = { kind: 'bytes', bytes: utf8(JSON.stringify({ error: message })) } as const;
  return { status, headers: { ...headers, ...own }, body };
}
