/** Processes a request independently of the HTTP server: authorizes it, opens its body and runs the operation. */

import { assert, present } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import type { Permit } from '../../base/async/semaphore.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { plainAddress } from '../../base/net/ip-range.ts';
import type { ByteSource } from '../../base/streams/byte-source.ts';
import { StepBudget } from '../../contracts/policy/step-budget.ts';
import { maxArchiveBytes } from '../../contracts/s3/batch.ts';
import { canonicalPath, splitTarget } from '../../contracts/s3/sigv4/canonical.ts';
import type { LimitCalls } from '../../store/object/limits/contract.ts';
import type { ReadPlan } from '../../store/object/read-plan.ts';
import type { GetOptions, ObjectReader } from '../../store/object/store.ts';
import { type AuthorizedRequest, Authorizer, type AuthorizerOptions } from './authorizer.ts';
import { expectEmpty, isPlain, Payload, readExpectedBody } from './body.ts';
import { CrossOrigin, type CrossOriginOptions } from './cors.ts';
import { type EdgeRoute, routeAtEdge } from './edge-requests.ts';
import { s3Error, toFailure } from './errors.ts';
import type { ScopedPermission } from './existing-tags.ts';
import { refuseChecksumWithoutBody } from './fields/checksums.ts';
import { refuseExposedKey } from './fields/encryption.ts';
import { forward, type Sending } from './forwarding.ts';
import { type HubApi, isHubRequest, parseHubTarget } from './hub-api.ts';
import type { S3Limits } from './limits.ts';
import { type Call, defaultRegion, holding, type Reply } from './operation.ts';
import { operations } from './operations/operations.ts';
import type { RequestHead, Target } from './request.ts';
import { checkpointsForRequest, storeForRequest } from './request-store.ts';
import type { S3Services } from './services.ts';
import { unverifiedAccessKeyId } from './signature/authenticate.ts';
import type { StsCall, TokenService } from './sts/token-service.ts';
import { charged, type Hold, type Transfer, TransferMemory } from './transfer-memory.ts';
import { TrustedProxies } from './trusted-proxies.ts';

export type S3ApiOptions = AuthorizerOptions &
  CrossOriginOptions & {
    readonly services: S3Services;
    readonly limits: S3Limits;
    /** The region that is returned to clients; `us-east-1` by default. */
    readonly region?: string;
    /** Addresses or ranges of the proxies whose X-Forwarded-For and X-Forwarded-Proto headers are trusted. */
    readonly trustedProxies?: readonly string[] | undefined;
    /** The only buckets for which the Hub API is served. It is served for all if this is undefined. */
    readonly hubBuckets?: readonly string[] | undefined;
    /** Creates the Hugging Face Hub API. It is called for the first request to that API. */
    readonly openHub?: ((api: S3Api, options: S3ApiOptions) => Promise<HubApi>) | undefined;
  };

/** The body of a request, its sender, and a signal that aborts when the client disconnects. */
export type IncomingBody = Transfer &
  Pick<Call, 'audit' | 'entryRunner'> & { readonly source: ByteSource; readonly requestId: string };

/** The maximum number of body bytes to read if the operation takes no body. No memory is reserved for such a body. */
const maxUnexpectedBytes = 16 * 1024;

export class S3Api {
  readonly authorizer: Authorizer;
  readonly crossOrigin: CrossOrigin;
  readonly proxies: TrustedProxies;
  /** Undefined unless this server is an edge. */
  readonly routeAtEdge: ((head: RequestHead) => EdgeRoute) | undefined;
  readonly #services: S3Services;
  readonly #limits: S3Limits;
  readonly #clock: Clock;
  readonly #region: string;
  readonly #domains: readonly string[];
  readonly #responses: TransferMemory;
  readonly #documents: TransferMemory;
  readonly #options: S3ApiOptions;
  #tokenService: Promise<TokenService> | undefined;
  #hub: Promise<HubApi> | undefined;
  #loadedHub: HubApi | undefined;

  constructor(options: S3ApiOptions) {
    const { services, limits, edge } = options;
    this.#options = options;
    this.routeAtEdge = edge && ((head) => routeAtEdge(edge, head, this.#domains));
    this.#services = services;
    this.#limits = limits;
    this.#clock = options.clock;
    this.#region = options.region ?? defaultRegion;
    this.#domains = options.domains ?? [];
    this.authorizer = new Authorizer(options, operations);
    this.crossOrigin = new CrossOrigin(options);
    this.proxies = new TrustedProxies(options.trustedProxies ?? []);
    const shared = { clock: options.clock, maxWaitMs: limits.maxWaitMs };
    const memory = (capacityBytes: number, largestBytes: number) =>
      new TransferMemory({ ...shared, capacityBytes, largestBytes });
    this.#responses = memory(limits.heldResponseBytes, limits.largestResponseBytes);
    this.#documents = memory(limits.heldDocumentBytes, limits.maxDocumentBytes);
  }

  get limitCalls(): LimitCalls {
    return this.#services.limitCalls;
  }

  /** Runs the operation of an authorized request. No part of the body is read before this call. */
  async serve(authorized: AuthorizedRequest, incoming: IncomingBody): Promise<Reply> {
    const { query, may, head, operation, identity, limits, target, ownSite, bucketIds } = authorized;
    const { requester, signal } = incoming;
    refuseExposedKey(head.headers, authorized.client);
    const { body, hold } = this.#openBody(authorized, incoming);
    const beginAccessChange = incoming.audit?.beginAccessChange;
    const request = { head, identity, requester, limits, bucketIds, beginAccessChange };
    const store = storeForRequest(this.#services, request);
    const url = () => urlOf(authorized);
    const { headers } = head;
    const now = () => this.#clock.wallMs();
    const origin = originOf(authorized, incoming);
    const call = {
      target,
      query,
      url,
      may,
      mayElsewhere: (permissions: readonly ScopedPermission[]) => this.#mayRead(authorized, permissions, { signal }),
      body,
      identity,
      headers,
      store,
      checkpoints: () => checkpointsForRequest(this.#services, request),
      audit: incoming.audit,
      entryRunner: incoming.entryRunner,
      region: this.#region,
      ownSite,
      fromSite: head.forwarded?.edge === undefined ? head.forwarded?.site : undefined,
      requester,
      origin,
      signal,
      now,
    };
    if (hold !== undefined) return await serveDocument(authorized, call, hold);
    if (operation.body === 'none' && !body.isNone) await expectEmpty(body);
    const hideKey = (error: unknown) => Promise.reject(withoutMissingKey(error, authorized));
    const reply = await handle(authorized, call).catch(hideKey);
    return mapLate(reply, (work) => work.catch(hideKey));
  }

  #mayRead(request: AuthorizedRequest, permissions: readonly ScopedPermission[], call: CallOptions) {
    const head = { ...request.head, method: 'GET' };
    const known = { nowMs: this.#clock.wallMs(), accountId: this.#options.accountId(), steps: new StepBudget() };
    return this.authorizer.allows({ ...request, head, ...known }, permissions, call);
  }

  /** Serves a request for temporary credentials. The code is loaded with the first one. */
  async serveSts(call: StsCall): Promise<Reply> {
    this.#tokenService ??= import('./sts/token-service.ts').then((it) => new it.TokenService(this.#options));
    return await (await this.#tokenService).serve(call);
  }

  /** Returns the unverified access key id of a request, for the audit log. */
  unverifiedKey(head: RequestHead): string | undefined {
    return this.isForHub(head) ? this.#loadedHub?.unverifiedKey(head) : unverifiedAccessKeyId(head);
  }

  isForHub(head: RequestHead): boolean {
    return isHubRequest(head, this.#domains);
  }

  /** Throws for a request to the Hub API of a bucket for which the operator has turned it off. */
  checkHubIsOn(head: RequestHead): void {
    const { hubBuckets } = this.#options;
    if (hubBuckets === undefined || !this.isForHub(head)) return;
    if (hubBuckets.includes(parseHubTarget(head.target).bucket)) return;
    throw s3Error(
      'AccessDenied',
      'The Hub API is off for this bucket. The options hub-api and hub-api-buckets turn it on',
    );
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

  /** Waits while the bucket fails over. Resolves with the name of its home, unless that is this site. */
  async awaitHome(
    bucket: string,
    options: CallOptions & { readonly hasFailed?: boolean },
  ): Promise<string | undefined> {
    return (await this.#services.store.headBucket(bucket, { ...options, awaitsHome: true })).replicaOf?.home;
  }

  /** Sends the request to another site. `head` must be exactly what the client sent. */
  forward(head: RequestHead, sending: Omit<Sending, 'domains'>): Promise<Reply> {
    return forward(this.#services.forwarder, head, { ...sending, domains: this.#domains });
  }

  /** Opens the content that the upstream of this edge has described. */
  openPlan(plan: ReadPlan, options: Pick<GetOptions, 'requester' | 'signal'>): Promise<ObjectReader> {
    return present(this.#services.forwarder?.openPlan, 'the cache of an edge')(plan, options);
  }

  /** The memory for a request body of up to `maxBytes` that is kept whole. `charged` connects the two. */
  holdDocument(maxBytes: number, transfer: Transfer): Hold {
    return this.#documents.hold(transfer, maxBytes);
  }

  /** Works like `holdDocument` for an archive. Only the memory for large responses has space for one. */
  holdArchive(maxBytes: number, transfer: Transfer): Hold {
    return this.#responses.hold(transfer, maxBytes);
  }

  /**
   * Charges a response to the requester's memory quota until the client has received it. Rejects with `busy` if the
   * quota has no capacity within `maxWaitMs`. The default is short, because the response is already in memory.
   */
  async holdResponse(bytes: number, transfer: Transfer, maxWaitMs = this.#limits.maxResponseWaitMs): Promise<Permit> {
    const hold = this.#responses.hold(transfer, bytes, maxWaitMs);
    await hold.cover(bytes);
    return hold;
  }

  #openBody({ head, mode, seed, operation }: AuthorizedRequest, incoming: IncomingBody) {
    const { headers } = head;
    const isObject = operation.body === 'object' || operation.body === 'archive';
    if (isObject && !headers.has('content-length') && !headers.has('transfer-encoding')) {
      throw s3Error('MissingContentLength');
    }
    if (operation.body === 'none' && (head.method === 'PUT' || head.method === 'POST'))
      refuseChecksumWithoutBody(headers);
    if (head.method !== 'PUT' && head.method !== 'POST' && !isPlain(mode))
      throw s3Error('InvalidRequest', `A ${head.method} request takes no body, so it cannot use aws-chunked`);
    const hasBodyChecksum = operation.body !== 'none' && operation.checksumIsOfObject !== true;
    const { maxBodyBytes, maxDocumentBytes } = this.#limits;
    const expected = readExpectedBody(headers, mode, hasBodyChecksum);
    const documentBytes = expected.decodedBytes ?? maxDocumentBytes;
    const hold = operation.body === 'document' ? this.holdDocument(documentBytes, incoming) : undefined;
    const body = new Payload({
      source: hold === undefined ? incoming.source : charged(incoming.source, hold),
      mode,
      seed,
      expected,
      maxBytes: {
        object: maxBodyBytes,
        archive: maxArchiveBytes,
        document: maxDocumentBytes,
        none: maxUnexpectedBytes,
      }[operation.body],
      tooLarge: isObject ? 'EntityTooLarge' : 'MaxMessageLengthExceeded',
      maxChunkBytes: this.#limits.maxChunkBytes,
    });
    return { body, hold };
  }
}

async function serveDocument(authorized: AuthorizedRequest, call: Call<Target>, hold: Hold): Promise<Reply> {
  using held = new DisposableStack();
  held.use(hold);
  return holding(await handle(authorized, call), held);
}

/** Wraps the work of a late reply, and leaves other replies unchanged. */
function mapLate(reply: Reply, wrap: (work: Promise<Reply>) => Promise<Reply>): Reply {
  return reply.body.kind === 'late' ? { ...reply, body: { ...reply.body, reply: wrap(reply.body.reply) } } : reply;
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
