/** Processes a request independently of the HTTP server: authorizes it, opens its body and runs the operation. */

import { assert } from '../base/assert.ts';
import type { Requester } from '../base/async/fair-shares.ts';
import { MemoryBudget } from '../base/async/memory-budget.ts';
import type { Permit } from '../base/async/semaphore.ts';
import type { Clock } from '../base/clock.ts';
import { CopysetError, isCopysetError } from '../base/errors.ts';
import { plainAddress } from '../base/ip-range.ts';
import type { BodySource, ObjectStore, WriteOptions } from '../object/store.ts';
import { canonicalPath, splitTarget } from '../sigv4/canonical.ts';
import { type AclLimits, type AuthorizedRequest, Authorizer, type AuthorizerOptions, unlimited } from './authorizer.ts';
import { expectEmpty, Payload, readExpectedBody } from './body.ts';
import { CrossOrigin, type CrossOriginOptions } from './cors.ts';
import { type EdgeRoute, type EdgeView, routeAtEdge } from './edge-requests.ts';
import { s3Error, toFailure } from './errors.ts';
import { refuseChecksumWithoutBody } from './fields/checksums.ts';
import { refuseExposedKey } from './fields/encryption.ts';
import { forward, type Sending } from './forwarding.ts';
import { type HubApi, isHubRequest } from './hub-api.ts';
import { minHeldBytes, type S3Limits } from './limits.ts';
import { type Call, defaultRegion, lateReply, type Reply } from './operation.ts';
import { operations } from './operations/operations.ts';
import type { RequestHead, Target } from './request.ts';
import { claimedAccessKeyId } from './signature/authenticate.ts';
import type { StsCall, TokenService } from './sts/token-service.ts';
import { TrustedProxies } from './trusted-proxies.ts';

export type S3ApiOptions = AuthorizerOptions &
  CrossOriginOptions & {
    readonly store: ObjectStore;
    readonly limits: S3Limits;
    /** The region that is returned to clients; `us-east-1` by default. */
    readonly region?: string;
    /** Addresses or ranges of the proxies whose X-Forwarded-For and X-Forwarded-Proto headers are trusted. */
    readonly trustedProxies?: readonly string[] | undefined;
    /** Set if this server is an edge. */
    readonly edge?: EdgeView | undefined;
    /** Creates the Hugging Face Hub API. It is called for the first request to that API. */
    readonly openHub?: ((api: S3Api, options: S3ApiOptions) => Promise<HubApi>) | undefined;
  };

/** The body of a request, its sender, and a signal that aborts when the client disconnects. */
export type IncomingBody = {
  readonly source: BodySource;
  readonly requester: Requester;
  readonly requestId: string;
  readonly signal: AbortSignal;
};

/** Chunks and documents up to this size do not have to wait for memory behind larger ones. */
const smallBytes = 256 * 1024;
/** The maximum number of body bytes to read if the operation takes no body. No memory is reserved for such a body. */
const maxUnexpectedBytes = 16 * 1024;

export class S3Api {
  readonly authorizer: Authorizer;
  readonly crossOrigin: CrossOrigin;
  readonly proxies: TrustedProxies;
  /** Undefined unless this server is an edge. */
  readonly routeAtEdge: ((head: RequestHead) => EdgeRoute) | undefined;
  readonly #store: ObjectStore;
  readonly #limits: S3Limits;
  readonly #clock: Clock;
  readonly #region: string;
  readonly #domains: readonly string[];
  readonly #chunks: MemoryBudget;
  readonly #documents: MemoryBudget;
  readonly #options: S3ApiOptions;
  #tokenService: Promise<TokenService> | undefined;
  #hub: Promise<HubApi> | undefined;
  #loadedHub: HubApi | undefined;

  constructor(options: S3ApiOptions) {
    const { store, limits, edge } = options;
    this.#options = options;
    this.routeAtEdge = edge && ((head) => routeAtEdge(edge, head, this.#domains));
    this.#store = store;
    this.#limits = limits;
    this.#clock = options.clock;
    this.#region = options.region ?? defaultRegion;
    this.#domains = options.domains ?? [];
    this.authorizer = new Authorizer(options, operations);
    this.crossOrigin = new CrossOrigin(options);
    this.proxies = new TrustedProxies(options.trustedProxies ?? []);
    const budget = (capacityBytes: number, forLargeBytes: number) => {
      const reservedForSmallBytes = Math.floor(Math.max(0, Math.min(capacityBytes / 5, capacityBytes - forLargeBytes)));
      const shares = { capacityBytes, smallBytes, reservedForSmallBytes, reservedForLargeBytes: 0 };
      return new MemoryBudget({ ...shares, clock: options.clock, maxWaitMs: limits.maxHoldWaitMs });
    };
    this.#chunks = budget(limits.heldChunkBytes, limits.maxChunkBytes);
    this.#documents = budget(limits.heldDocumentBytes, minHeldBytes(limits).documents);
  }

  /** Runs the operation of an authorized request. No part of the body is read before this call. */
  async serve(authorized: AuthorizedRequest, incoming: IncomingBody): Promise<Reply> {
    const { query, may, head, operation, identity, limits, target, ownSite } = authorized;
    const { requester, signal } = incoming;
    refuseExposedKey(head.headers, authorized.client);
    const body = this.#openBody(authorized, incoming);
    const [store, region] = [limitedStore(this.#store, limits), this.#region];
    const url = () => urlOf(authorized);
    const { headers } = head;
    const now = () => this.#clock.wallMs();
    const origin = originOf(authorized, incoming);
    const call = {
      target,
      query,
      url,
      may,
      body,
      identity,
      headers,
      store,
      region,
      ownSite,
      requester,
      origin,
      signal,
      now,
    };
    if (operation.body === 'document') return await this.#serveDocument(authorized, call);
    if (operation.body === 'none' && !body.isNone) await expectEmpty(body);
    const hideKey = (error: unknown) => Promise.reject(withoutMissingKey(error, authorized));
    const reply = await handle(authorized, call).catch(hideKey);
    return reply.body.kind === 'late' ? lateReply(reply.body.reply.catch(hideKey)) : reply;
  }

  /** Serves a request for temporary credentials. The code is loaded with the first one. */
  async serveSts(call: StsCall): Promise<Reply> {
    this.#tokenService ??= import('./sts/token-service.ts').then((it) => new it.TokenService(this.#options));
    return await (await this.#tokenService).serve(call);
  }

  /** Returns the unverified access key id of a request. Under overload, it decides whose requests are refused. */
  claimedKey(head: RequestHead): string | undefined {
    return this.isForHub(head) ? this.#loadedHub?.claimedKey(head) : claimedAccessKeyId(head);
  }

  isForHub(head: RequestHead): boolean {
    return isHubRequest(head, this.#domains);
  }

  /** Returns undefined unless the request is one for the Hugging Face Hub API. */
  hubFor(head: RequestHead): Promise<HubApi> | undefined {
    if (!this.isForHub(head)) return undefined;
    this.#hub ??= this.#options.openHub?.(this, this.#options).then((hub) => {
      this.#loadedHub = hub;
      return hub;
    });
    return this.#hub;
  }

  /** Sends the request to another site. `head` must be exactly what the client sent. */
  forward(head: RequestHead, sending: Omit<Sending, 'domains'>): Promise<Reply> {
    return forward(this.#store, head, { ...sending, domains: this.#domains });
  }

  async #serveDocument(authorized: AuthorizedRequest, call: Call<Target>): Promise<Reply> {
    using held = new DisposableStack();
    held.use(await this.holdDocument(call.body.declaredBytes ?? this.#limits.maxDocumentBytes, call));
    const reply = await handle(authorized, call);
    return reply.body.kind === 'late' ? lateReply(releaseAfter(reply.body.reply, held.move())) : reply;
  }

  /** Charges a request body that is kept in memory to the requester's share. Rejects with `busy` after a wait. */
  holdDocument(bytes: number, { requester, signal }: Pick<IncomingBody, 'requester' | 'signal'>): Promise<Permit> {
    return this.#documents.forRequester(requester).acquire(Math.max(1, bytes), { signal });
  }

  /**
   * Charges a response to the requester's memory quota until the client has received it. Rejects with `busy` if the
   * quota has no room within `maxResponseWaitMs`. The wait is short, because the response is already in memory.
   */
  holdResponse(bytes: number, { requester, signal }: Pick<IncomingBody, 'requester' | 'signal'>): Promise<Permit> {
    const quota = this.#chunks.forRequester(requester);
    return quota.acquire(Math.min(bytes, quota.maxBytes), { signal, maxWaitMs: this.#limits.maxResponseWaitMs });
  }

  #openBody({ head, mode, seed, operation }: AuthorizedRequest, incoming: IncomingBody): Payload {
    const { headers } = head;
    const isObject = operation.body === 'object';
    if (isObject && !headers.has('content-length') && !headers.has('transfer-encoding')) {
      throw s3Error('MissingContentLength');
    }
    if (operation.body === 'none' && (head.method === 'PUT' || head.method === 'POST'))
      refuseChecksumWithoutBody(headers);
    const hasBodyChecksum = operation.body !== 'none' && operation.checksumIsOfObject !== true;
    const { maxBodyBytes, maxDocumentBytes } = this.#limits;
    return new Payload({
      source: incoming.source,
      signal: incoming.signal,
      mode,
      seed,
      expected: readExpectedBody(headers, mode, hasBodyChecksum),
      maxBytes: { object: maxBodyBytes, document: maxDocumentBytes, none: maxUnexpectedBytes }[operation.body],
      tooLarge: isObject ? 'EntityTooLarge' : 'MaxMessageLengthExceeded',
      maxHeldBytes: this.#limits.maxChunkBytes,
      budget: isObject ? this.#chunks.forRequester(incoming.requester) : undefined,
    });
  }
}

/** Runs the handler. The cast is safe, because the route table has matched the operation's level with the target's. */
function handle({ operation }: AuthorizedRequest, call: Call<Target>): Promise<Reply> {
  assert(operation.level === call.target.level, 'an operation gets a target of its level');
  return operation.handle(call as Call<never>);
}

function originOf({ operation }: AuthorizedRequest, { requester: { key, address }, requestId }: IncomingBody) {
  return { operation: operation.name, principal: key || 'Anonymous', address: plainAddress(address), requestId };
}

function urlOf({ client, head }: AuthorizedRequest): string {
  const { path } = splitTarget(head.target);
  return `${client.isSecure ? 'https' : 'http'}://${head.headers.required('host')}${canonicalPath(path)}`;
}

/**
 * As in S3, clients learn that a key does not exist only if they may list it. Otherwise they get the same reply as for
 * an object that they may not read, and only the logs have the reason.
 */
function withoutMissingKey(error: unknown, { mayList, limits: { lacking } }: AuthorizedRequest): unknown {
  const isMissing = toFailure(error).code === 'NoSuchKey' && !mayList();
  if (!isMissing && !(isCopysetError(error, 'access.denied') && error.details.what === 'acl')) return error;
  const reason = lacking ?? 'the object does not exist, and the policies do not allow s3:ListBucket for its key';
  return new CopysetError('access.denied', `Access denied: ${reason}`, { cause: error });
}

/** Releases `held` when the work is done. */
async function releaseAfter(work: Promise<Reply>, held: DisposableStack): Promise<Reply> {
  using _ = held;
  return await work;
}

/** Wraps the store so that it enforces the restrictions on a request that rest on an ACL or on tags. */
function limitedStore(store: ObjectStore, limits: AclLimits): ObjectStore {
  if (limits === unlimited) return store;
  const { acls, createsOnly, expectedTags } = limits;
  const create = async <T, O extends WriteOptions>(write: (options: O) => Promise<T>, options: O): Promise<T> => {
    if (!createsOnly) return write(options);
    try {
      return await write({ ...options, condition: { ...options.condition, ifNoneMatch: '*' } });
    } catch (error) {
      if (!isCopysetError(error, 'precondition_failed')) throw error;
      throw new CopysetError('access.denied', 'the ACL of the bucket allows to create objects, not to replace them');
    }
  };
  const noUploads = async () => {
    throw new CopysetError('access.denied', 'the ACL of the bucket does not allow multipart uploads');
  };
  const noLocks = async () => {
    throw new CopysetError('access.denied', 'an ACL does not allow locks');
  };
  return {
    ...store,
    ...{ acquireLock: noLocks, renewLock: noLocks, releaseLock: noLocks, listLocks: noLocks },
    ...(createsOnly ? { createUpload: noUploads, putPart: noUploads, completeUpload: noUploads } : {}),
    get: (bucket, key, options) => store.get(bucket, key, { ...options, acls, expectedTags }),
    head: (bucket, key, options) => store.head(bucket, key, { ...options, acls, expectedTags }),
    changeObject: (bucket, key, change, options) =>
      store.changeObject(bucket, key, change, { ...options, expectedTags }),
    copyPart: createsOnly
      ? noUploads
      : (from, to, options) => store.copyPart({ ...from, acls, expectedTags }, to, options),
    copy: (from, to, options = {}) =>
      create((given) => store.copy({ ...from, acls, expectedTags }, to, given), options),
    put: (bucket, key, object, options = {}) => create((given) => store.put(bucket, key, object, given), options),
  };
}
