/**
 * Every request of the Hub API is served by one `Route`. To add a route, define it in a file in routes/, and add it to
 * the list at the end of that file. routes.ts joins these lists.
 */

import type { SideCall } from '../../api/s3/hub-api.ts';
import type { S3Limits } from '../../api/s3/limits.ts';
import type { BuffersBody, Reply } from '../../api/s3/operation.ts';
import type { HeaderFields } from '../../api/s3/request.ts';
import type { Hold } from '../../api/s3/transfer-memory.ts';
import type { BodyMemory } from '../../base/async/memory-budget.ts';
import type { Clock } from '../../base/clock.ts';
import type { Random } from '../../base/random.ts';
import type { HubNamespaces } from '../../contracts/hub/namespaces.ts';
import type { StepBudget } from '../../contracts/policy/step-budget.ts';
import type { Identity } from '../../store/access/credentials.ts';
import type { BucketSitesInfo } from '../../store/object/replication-info.ts';
import type { HubBucket } from './hub-bucket.ts';
import type { MirrorClient, MirroredFile } from './mirror/contract.ts';

export type Route = {
  /** The name of the operation in logs and metrics. It begins with `Hub`. */
  readonly name: string;
  readonly methods: readonly string[];
  /**
   * The path below the endpoint. `:type` is `models`, `datasets` or `kernels`, and `:id` is the id of a repository.
   * `:repo` is such an id, with its type in front of it unless it is a model. `:path` is the rest, and `/:path?` is
   * optional. Any other parameter is one segment.
   */
  readonly path: string;
  /** Set if the request belongs to a change. A replica forwards such a request to the bucket's home. */
  readonly isWrite?: true;
  /** The handler must check the permissions. `findRepository` checks the one that every read needs. */
  handle(call: HubCall): Promise<Reply>;
};

export type HubAction = 's3:GetObject' | 's3:PutObject' | 's3:DeleteObject' | 's3:ListBucket' | 's3:ReplicateObject';

export type ScopedToken = { readonly token: string; readonly expiresAtMs: number };

/** An authenticated request. */
export type HubCall = Pick<SideCall, 'source' | 'signal' | 'stopCountingAsLoad' | 'outcome' | 'beginChange'> & {
  readonly method: string;
  readonly isWrite: boolean;
  /** The undecoded path below the endpoint. */
  readonly path: string;
  readonly headers: HeaderFields;
  /** The decoded parameters of the route's path. A route with `:repo` gets `type` and `id`. */
  readonly params: Readonly<Record<string, string | undefined>>;
  readonly query: URLSearchParams;
  /** The value of `HF_ENDPOINT` that the client has used. */
  readonly endpoint: string;
  readonly identity: Identity;
  readonly bucket: HubBucket;
  readonly sites: BucketSitesInfo;
  /** The list of namespaces when the request arrived. */
  readonly namespaces: HubNamespaces;
  /** Set if this server has an upstream for the bucket. */
  readonly mirror: MirrorClient | undefined;
  readonly clock: Clock;
  readonly random: Random;
  /** The sender's share of the memory for lists of files. */
  readonly memory: BodyMemory;
  readonly limits: S3Limits;
  /** The request's budget for policies and other patterns. */
  readonly steps: StepBudget;
  /**
   * Collects a body of at most `maxBytes`, 4 MiB by default, instead of `source`. It counts against the sender's share
   * of the memory for documents until the handler returns. request-body.ts parses it. Check a permission first, or
   * allow only a few KiB.
   */
  readBody(maxBytes?: number): Promise<Buffer>;
  /** The memory for a body that is too large or too slow for `readBody`. The caller keeps at most `maxBytes` of it. */
  holdBody(maxBytes: number): Hold;
  /**
   * Whether the sender may do this to all these keys of the bucket. For `s3:ListBucket`, the keys are prefixes.
   * Anonymous clients may do nothing below `private/`, even if a policy makes the whole bucket public.
   */
  may(action: HubAction, ...keys: readonly string[]): Promise<boolean>;
  /** Whether the sender may read this key for another reason than that everybody may. */
  isOwnReader(key: string): Promise<boolean>;
  /** Rejects with status 403, or 401 for an anonymous sender, unless `may` is true. */
  require(action: HubAction, ...keys: readonly string[]): Promise<void>;
  /**
   * Returns a token of the sender that is valid only for a path below the endpoint, such as `/xet/1234`, and for the
   * paths below that one. Such a token may also be sent as the query parameter `token`. It expires earlier than
   * `lifetimeMs` if the sender's own token does. It is undefined for an anonymous sender.
   */
  scopedToken(scope: string, lifetimeMs: number): ScopedToken | undefined;
  /** Returns the reply of the bucket's home, or undefined if this site is the home or must not forward the request. */
  forwardToHome(): Promise<Reply> | undefined;
  /** Set if the repository is a mirror that can fetch a missing file. It reads the bytes [from, to) as they arrive. */
  readonly fetchFile?: (file: MirroredFile, range: { from: number; to: number }) => Promise<BuffersBody['reader']>;
};
