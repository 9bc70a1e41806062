/** What an HTTP server reports about each request. */

import type { CopysetError } from '../../../base/errors.ts';
import type { Action } from '../../../contracts/policy/action.ts';
import type { ObjectAccess } from '../access-changes.ts';
import type { ObjectResult, Reply } from '../operation.ts';
import type { Target } from '../request.ts';

/** The record of a finished request, for logs and metrics. */
export type RequestRecord = {
  readonly requestId: string;
  readonly method: string;
  /** The path exactly as the client sent it. */
  readonly path: string;
  /** The service, bucket or object that the request addresses, or undefined if the request is invalid. */
  readonly target?: Target | undefined;
  /** The source of a copy, as `/BUCKET/KEY`. */
  readonly copySource?: string | undefined;
  /** The version that the request named or created. */
  readonly versionId?: string | undefined;
  readonly objects?: readonly ObjectResult[] | undefined;
  /** Set if the request decides who may read an object. */
  readonly access?: ObjectAccess | undefined;
  /** Whether the request has begun a change, and therefore has its line in the audit log already. */
  readonly isAudited?: boolean | undefined;
  /** The address of the client. Behind a trusted proxy, this is the address that the proxy reports. */
  readonly remoteAddress: string;
  /** The home site that this site has passed the request to. That site authorizes it, and has a record of its own. */
  readonly forwardedTo?: string | undefined;
  /** Whether the home site answered `SlowDown`. `code` cannot show this, because the reply is passed on unread. */
  readonly isRefusedThere?: boolean | undefined;
  /** The replica site that has passed the request to this site. */
  readonly forwardedBy?: string | undefined;
  /** The access key id that the request names, if any. It is recorded even if the signature is invalid. */
  readonly accessKeyId: string | undefined;
  /** The team of the verified sender. A request without one counts as anonymous. */
  readonly team?: string | undefined;
  /** How long the request has waited for its team's share or limits. */
  readonly delayMs?: number | undefined;
  /** The policy action of the request, such as `s3:GetObject`, or undefined if the request is invalid. */
  readonly action: Action | `sts:${string}` | undefined;
  /** The name of the operation, or undefined if the request was not authorized. */
  readonly operation: string | undefined;
  /** The HTTP status, or 0 if no response was sent completely. */
  readonly status: number;
  /** The internal error with its cause. The client may have received a different message. */
  readonly error: CopysetError | undefined;
  /** The S3 error code that the client received. */
  readonly code: string | undefined;
  readonly receivedBytes: number;
  readonly sentBytes: number;
  readonly durationMs: number;
  /** The time from the request head to the response head, or undefined if there was no response. */
  readonly firstByteMs: number | undefined;
};

/** What a running request has found out for its record so far. */
export type Outcome = {
  operation?: string | undefined;
  action?: RequestRecord['action'];
  target?: Target;
  copySource?: string | undefined;
  access?: ObjectAccess | undefined;
  versionId?: string | undefined;
  accessKeyId?: string | undefined;
  team?: string | undefined;
  reply?: Reply;
  forwardedTo?: string;
  status: number;
  error?: CopysetError;
};

export type S3Log = (record: RequestRecord) => void;
