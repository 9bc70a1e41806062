/**
 * Serves the Hugging Face Hub API for every bucket, at `/_hf/BUCKET`. It authenticates a request, finds its route, and
 * sends it to the bucket's home if this site cannot serve it. See docs/design/models.md.
 */

import { unlimited } from '../../api/s3/authorizer.ts';
import { limitToEdge, needsOwnCopy, requireGranted, requireRecentView } from '../../api/s3/edge-requests.ts';
import { hasMoved } from '../../api/s3/forwarding.ts';
import { type HubApi, parseHubTarget, type SideCall } from '../../api/s3/hub-api.ts';
import type { Reply } from '../../api/s3/operation.ts';
import type { RequestHead } from '../../api/s3/request.ts';
import { storeForRequest } from '../../api/s3/request-store.ts';
import type { S3Api, S3ApiOptions } from '../../api/s3/s3-api.ts';
import { charged, TransferMemory } from '../../api/s3/transfer-memory.ts';
import { MemoryBudget } from '../../base/async/memory-budget.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../base/errors.ts';
import { plainAddress } from '../../base/net/ip-range.ts';
import { systemRandom } from '../../base/random.ts';
import { cmd } from '../../base/shell.ts';
import { copiesOf } from '../../base/streams/byte-stages.ts';
import type { Requester } from '../../base/teams/fair-shares.ts';
import { MiB } from '../../base/units.ts';
import { maxDocumentBytes } from '../../contracts/hub/documents.ts';
import { hubEndpoint } from '../../contracts/hub/layout.ts';
import { noNamespaces } from '../../contracts/hub/namespaces.ts';
import { checkBucketName } from '../../contracts/s3/names.ts';
import { anonymous } from '../../store/access/credentials.ts';
import { CredentialFinder } from '../../store/access/temporary-credentials.ts';
import type { BucketSitesInfo } from '../../store/object/replication-info.ts';
import { authenticate, scopedToken, unverifiedKeyOf } from './authenticate.ts';
import { DocumentCache } from './document-cache.ts';
import { errorReply, hubError, isHubError } from './errors.ts';
import { HubBucket, readBytes } from './hub-bucket.ts';
import { type AskHome, questionOf } from './mirror/at-replica.ts';
import type { MirrorClient } from './mirror/contract.ts';
import { MirroredReads } from './mirror/mirrored-reads.ts';
import { Permissions } from './permissions.ts';
import { bodyBytes } from './request-lines.ts';
import type { HubCall, Route } from './route.ts';
import { findRoute } from './routes.ts';
import { maxShardBytes } from './xet/shard.ts';

export class Hub implements HubApi {
  readonly #api: S3Api;
  readonly #options: S3ApiOptions;
  readonly #credentials: CredentialFinder;
  readonly #memory: HubMemory;
  readonly #documents = new DocumentCache();
  readonly #mirror: MirroredReads | undefined;

  constructor(api: S3Api, options: S3ApiOptions, mirror?: MirrorClient) {
    this.#mirror = mirror && new MirroredReads(mirror);
    this.#api = api;
    this.#memory = newHubMemory(options.clock, options.limits.maxWaitMs);
    this.#options = options;
    this.#credentials = new CredentialFinder(options);
  }

  unverifiedKey({ headers, target }: RequestHead): string | undefined {
    return unverifiedKeyOf({ headers, query: parseHubTarget(target).query });
  }

  async serve(request: SideCall): Promise<Reply> {
    const repositoryKeys = new Set<string>();
    const reply = await this.#serveOrFail(request, repositoryKeys);
    return request.head.forwarded === undefined ? reply : { ...reply, changedKeys: [...repositoryKeys] };
  }

  async #serveOrFail(request: SideCall, repositoryKeys: Set<string>): Promise<Reply> {
    try {
      return await this.#serve(request, repositoryKeys);
    } catch (thrown) {
      const error = toCopysetError(thrown);
      if (this.#options.edge !== undefined && isForUpstream(error)) throw needsUpstream();
      request.outcome.error ??= error;
      return errorReply(error);
    }
  }

  async #serve(request: SideCall, repositoryKeys: Set<string>): Promise<Reply> {
    const { head, client, source, signal, outcome, stopCountingAsLoad } = request;
    const { method, headers } = head;
    const { clock, limits, accountId } = this.#options;
    const { name, path, query, route, params, holder, isEdgesOwn } = await this.#identify(request);
    const identity = holder?.credential.identity ?? anonymous;
    const requester = await request.admit(identity);
    const sites = await this.#findSites(name, request, identity.kind === 'anonymous');
    const bucketIds = new Map([[name, sites.id]]);
    if (isEdgesOwn) requireGranted(head, bucketIds);
    const rules = { bucketIds, limits: unlimited, beginAccessChange: route.isWrite && request.beginAccessChange };
    const store = storeForRequest(this.#options.services, { head, identity, requester, ...rules });
    const forwarding = { route, name, sites, isEdgesOwn };
    const forwardToHome = () => this.#forward(request, forwarding);
    const { replicaOf } = sites;
    if (replicaOf !== undefined && (route.isWrite || replicaOf.isIncomplete))
      return await (forwardToHome() ?? Promise.reject(hasMoved(replicaOf.home)));
    const sender = { principal: requester.key || 'Anonymous', address: plainAddress(client.address) };
    const origin = { ...sender, operation: route.name, requestId: request.requestId };
    const facts = { bucket: name, holder, encryption: sites.encryption, nowMs: clock.wallMs(), accountId: accountId() };
    const permissions = new Permissions(request, { ...facts, authorizer: this.#api.authorizer });
    const parsing = this.#memory.parsing.forRequester(requester);
    const changed = route.isWrite ? repositoryKeys : undefined;
    using held = new DisposableStack();
    try {
      const call: HubCall = {
        isWrite: route.isWrite === true,
        method,
        path,
        headers,
        params,
        query,
        identity,
        sites,
        clock,
        limits,
        namespaces: sites.hubNamespaces ?? noNamespaces,
        mirror: this.#mirror?.clientFor(name),
        source,
        signal,
        outcome,
        stopCountingAsLoad,
        forwardToHome,
        beginChange: request.beginChange,
        may: (action, ...keys) => permissions.may(action, keys),
        isOwnReader: (key) => permissions.isOwnReader(key),
        require: (action, ...keys) => permissions.require(action, keys),
        scopedToken: (scope, lifetimeMs) =>
          holder && scopedToken(holder, { bucket: name, scope, expiresAtMs: clock.wallMs() + lifetimeMs }),
        readBody: (maxBytes = limits.maxDocumentBytes) => this.#readBody(request, { requester, held, maxBytes }),
        holdBody: (maxBytes) => this.#memory.bodies.hold({ requester, signal, link: request.link }, maxBytes),
        steps: permissions.steps,
        random: systemRandom,
        memory: this.#memory.fileLists.forRequester(requester),
        endpoint: endpointOf(request, name),
        bucket: new HubBucket(
          { store, name, documents: this.#documents, memory: parsing, repositoryKeys: changed },
          { signal, requester, origin },
        ),
      };
      const askHome: AskHome = (asked, { signal: own = signal }) =>
        isEdgesOwn ? undefined : this.#forward(questionOf(request, `/_hf/${name}${asked}`, own), forwarding);
      return await (this.#mirror?.serve(call, route, askHome) ?? route.handle(call));
    } catch (error) {
      // The client is told that the repository does not exist, but the audit log must show the refusal.
      if (permissions.lastRefusal && isHubError(error, 'RepoNotFound')) outcome.error = permissions.lastRefusal();
      // This replica's copy of the repository is outdated. A request without a body can still be forwarded.
      const isOutdated = isCopysetError(error, 'site.not_home') && error.details.home !== undefined;
      return await ((isOutdated && method !== 'POST' ? forwardToHome() : undefined) ?? Promise.reject(error));
    }
  }

  /** Finds the route and the sender. */
  async #identify({ head, signal, outcome }: SideCall) {
    const { clock, edge } = this.#options;
    // Clients probe for routes that are optional. With an operation, the audit log does not count that as a refusal.
    outcome.operation = 'HubUnsupported';
    outcome.action = 's3:GetObject';
    const { bucket: name, path, query } = parseHubTarget(head.target);
    checkBucketName(name);
    const { route, params } = findRoute(head.method, path);
    outcome.operation = undefined;
    if (route.isWrite) outcome.action = 's3:PutObject';
    const presented = { bucket: name, path, headers: head.headers, query, nowMs: clock.wallMs() };
    outcome.accessKeyId = unverifiedKeyOf(presented);
    const isForeignKey = outcome.accessKeyId !== undefined && outcome.accessKeyId !== edge?.accessKeyId;
    if (edge !== undefined && (route.isWrite || isForeignKey)) throw needsUpstream();
    const holder = await authenticate(this.#credentials, presented, { signal });
    const identity = holder?.credential.identity ?? anonymous;
    if (identity.kind === 'anonymous') requireRecentView(edge, name);
    else outcome.accessKeyId = identity.accessKeyId;
    // In this API, the method does not say whether a request is a read.
    const asS3 = { ...head, method: route.isWrite ? 'PUT' : 'GET' };
    const isEdgesOwn = limitToEdge(asS3, { level: 'bucket', bucket: name }, identity);
    outcome.operation = route.name;
    return { name, path, query, route, params, holder, isEdgesOwn };
  }

  async #readBody({ head, source, signal, link }: SideCall, { requester, held, maxBytes }: BodyOptions) {
    const bytes = bodyBytes(head, maxBytes);
    if (Number(head.headers.get('content-length')) > maxBytes)
      throw hubError('TooLarge', `The body is larger than ${maxBytes} bytes`);
    const hold = held.use(this.#api.holdDocument(bytes, { requester, signal, link }));
    return await readBytes(copiesOf(charged(source, hold)), bytes, 'The body');
  }

  async #findSites(bucket: string, { head: { forwarded }, signal }: SideCall, isForStranger: boolean) {
    const info = await this.#options.services.store
      .headBucket(bucket, { signal, isForStranger })
      .catch((error: unknown) => {
        if (!isCopysetError(error, 'not_found')) throw error;
        throw hubError(
          'RepoNotFound',
          `There is no bucket ${bucket}. Create it with ${cmd`copyset mb s3://${bucket}`}`,
        );
      });
    const isFromStranger = forwarded && forwarded.edge === undefined && info.sites?.includes(forwarded.site) !== true;
    if (isFromStranger) throw hubError('Forbidden', `Bucket ${bucket} is not replicated to site ${forwarded.site}`);
    return info;
  }

  #forward(request: SideCall, { route, name, sites, isEdgesOwn }: Forwarding) {
    if (this.#options.edge !== undefined) return Promise.reject(needsUpstream());
    const { head, client, source, requestId, signal, outcome } = request;
    const site = sites.replicaOf?.home;
    // A request from another site is never forwarded a second time.
    if (site === undefined || (head.forwarded !== undefined && head.forwarded.edge === undefined)) return undefined;
    if (isEdgesOwn) return Promise.reject(needsOwnCopy(site));
    request.stopCountingAsLoad();
    outcome.forwardedTo = site;
    const destination = { site, isHome: true, changes: route.isWrite ? name : undefined };
    const { address: clientAddress, ...connection } = client;
    const origin = { requestId, clientAddress, ...connection, team: outcome.team };
    return this.#api.forward(head, { ...destination, ...origin, source, signal });
  }
}

/** The memory of the Hub API in one thread. It is separate, so that the documents of S3 requests need not wait. */
type HubMemory = ReturnType<typeof newHubMemory>;

function newHubMemory(clock: Clock, maxWaitMs: number) {
  const budget = (capacityBytes: number, reservedForSmallBytes: number) => {
    const shares = { capacityBytes, smallBytes: MiB / 4, reservedForSmallBytes, reservedForLargeBytes: 0 };
    return new MemoryBudget({ ...shares, clock, maxWaitMs });
  };
  return {
    /** The bodies of commits and Xet shards. */
    bodies: new TransferMemory({ clock, maxWaitMs, capacityBytes: 2 * maxShardBytes, largestBytes: maxShardBytes }),
    /** The lists of files of running commits. */
    fileLists: budget(96 * MiB, 16 * MiB),
    /** The stored documents that are being read and parsed. */
    parsing: budget(maxDocumentBytes + 4 * MiB, 4 * MiB),
  };
}

type BodyOptions = { requester: Requester; held: DisposableStack; maxBytes: number };

type Forwarding = { route: Route; name: string; sites: BucketSitesInfo; isEdgesOwn: boolean };

/** An edge also asks its upstream for whatever it lacks, because the upstream may be a mirror that can fetch it. */
function isForUpstream(error: CopysetError): boolean {
  return error.code === 'site.not_home' || isHubError(error, 'RepoNotFound', 'RevisionNotFound', 'FileDamaged');
}

function needsUpstream(): CopysetError {
  return new CopysetError('site.not_home', "Only the edge's upstream can serve this request");
}

/** This is enough for any DNS name and port. A reply can repeat the host in 30,000 links. */
const maxHostLength = 260;

/** The endpoint appears only in links for this client, so the proxy that reports HTTPS need not be a trusted one. */
function endpointOf({ client, head: { headers } }: SideCall, bucket: string): string {
  const isSecure = client.isSecure || headers.all('x-forwarded-proto').includes('https');
  const host = headers.required('host');
  if (host.length > maxHostLength)
    throw hubError('BadRequest', `The Host header has more than ${maxHostLength} characters`);
  return hubEndpoint(`${isSecure ? 'https' : 'http'}://${host}`, bucket);
}
