/**
 * Serves the Hugging Face Hub API for every bucket, at `/_hf/BUCKET`. It authenticates a request, finds its route, and
 * sends it to the bucket's home if this site cannot serve it. See docs/decisions/hub.md.
 */
import { anonymous } from '../access/credentials.ts';
import { CredentialFinder } from '../access/temporary-credentials.ts';
import { isCopysetError, toCopysetError } from '../base/errors.ts';
import { plainAddress } from '../base/ip-range.ts';
import { hubEndpoint } from '../hub-format/layout.ts';
import { makeToken } from '../hub-format/tokens.ts';
import { checkBucketName } from '../object/names.ts';
import type { BucketSitesInfo } from '../object/replication-info.ts';
import { limitToEdge } from '../s3/edge-requests.ts';
import { hasMoved } from '../s3/forwarding.ts';
import type { HubApi, SideCall } from '../s3/hub-api.ts';
import type { Reply } from '../s3/operation.ts';
import { HeaderFields } from '../s3/request.ts';
import type { S3Api, S3ApiOptions } from '../s3/s3-api.ts';
import type { Sender } from '../s3/sender-context.ts';
import { splitTarget } from '../sigv4/canonical.ts';
import { authenticate, type TokenHolder, tokenAdvice } from './authenticate.ts';
import { errorReply, hubError } from './errors.ts';
import { CommitCache, HubBucket } from './hub-bucket.ts';
import type { HubCall, Route } from './route.ts';
import { findRoute } from './routes.ts';

/** Policies may test these headers. The others could satisfy conditions that are meant for signed S3 requests. */
const policyHeaders = ['authorization', 'referer', 'user-agent'];

export class Hub implements HubApi {
  readonly #api: S3Api;
  readonly #options: S3ApiOptions;
  readonly #credentials: CredentialFinder;
  readonly #commits = new CommitCache();

  constructor(api: S3Api, options: S3ApiOptions) {
    this.#api = api;
    this.#options = options;
    this.#credentials = new CredentialFinder(options);
  }

  async serve(request: SideCall): Promise<Reply> {
    try {
      return await this.#serve(request);
    } catch (thrown) {
      request.outcome.error = toCopysetError(thrown);
      return errorReply(request.outcome.error);
    }
  }

  async #serve(request: SideCall): Promise<Reply> {
    const { head, client, signal, source, outcome, stopCountingAsLoad } = request;
    const { method, headers } = head;
    const { clock, store } = this.#options;
    const { name, path, query } = parseTarget(head.target);
    const { route, params } = findRoute(method, path);
    outcome.target = { level: 'bucket', bucket: name };
    outcome.action = route.isWrite ? 's3:PutObject' : 's3:GetObject';
    const claimed = { bucket: name, path, headers, query, nowMs: clock.wallMs() };
    const holder = await authenticate(this.#credentials, claimed, { signal });
    const identity = holder?.credential.identity ?? anonymous;
    if (identity.kind !== 'anonymous') outcome.accessKeyId = identity.accessKeyId;
    outcome.operation = route.name;
    limitToEdge(head, outcome.target, identity);
    const requester = { key: outcome.accessKeyId ?? '', address: client.address };
    request.chargeTo(requester);
    const sites = await this.#findSites(name, request);
    const forwardToHome = () => this.#forward(request, { route, name, sites });
    const { replicaOf } = sites;
    if (replicaOf !== undefined && (route.isWrite || replicaOf.isIncomplete))
      return await (forwardToHome() ?? Promise.reject(hasMoved(replicaOf.home)));
    const sender = { principal: requester.key || 'Anonymous', address: plainAddress(client.address) };
    const origin = { ...sender, operation: route.name, requestId: request.requestId };
    return await route.handle({
      ...{ method, headers, params, query, identity, sites, clock, source, signal, stopCountingAsLoad, forwardToHome },
      ...this.#permissions(request, name, holder),
      endpoint: hubEndpoint(`${client.isSecure ? 'https' : 'http'}://${headers.required('host')}`, name),
      bucket: new HubBucket({ store, name, commits: this.#commits }, { signal, requester, origin }),
    });
  }

  async #findSites(bucket: string, { head: { forwarded }, signal }: SideCall): Promise<BucketSitesInfo> {
    const info = await this.#options.store.headBucket(bucket, { signal }).catch((error: unknown) => {
      if (!isCopysetError(error, 'not_found')) throw error;
      throw hubError('RepoNotFound', `There is no bucket ${bucket}. Create it with \`copyset mb s3://${bucket}\``);
    });
    const isFromStranger = forwarded && forwarded.edge === undefined && info.sites?.includes(forwarded.site) !== true;
    if (isFromStranger) throw hubError('Forbidden', `Bucket ${bucket} is not replicated to site ${forwarded.site}`);
    return info;
  }

  #forward(request: SideCall, { route, name, sites }: { route: Route; name: string; sites: BucketSitesInfo }) {
    const { head, client, source, requestId, signal, outcome } = request;
    const site = sites.replicaOf?.home;
    // A request from another site is never forwarded a second time.
    if (site === undefined || (head.forwarded !== undefined && head.forwarded.edge === undefined)) return undefined;
    request.stopCountingAsLoad();
    outcome.forwardedTo = site;
    const destination = { site, isHome: true, changes: route.isWrite ? name : undefined };
    const origin = { requestId, clientAddress: client.address, isSecure: client.isSecure, key: outcome.accessKeyId };
    return this.#api.forward(head, { ...destination, ...origin, source, signal });
  }

  #permissions({ head, client, signal }: SideCall, bucket: string, holder: TokenHolder | undefined) {
    const { clock, accountId } = this.#options;
    const visible = policyHeaders.flatMap((name) => head.headers.all(name).flatMap((value) => [name, value]));
    const sender: Sender = {
      ...{ head: { ...head, headers: new HeaderFields(visible) }, query: new Map(), client },
      ...{ identity: holder?.credential.identity ?? anonymous, mode: { kind: 'unsigned' }, seed: undefined },
      ...{ nowMs: clock.wallMs(), accountId: accountId() },
    };
    const findRefused = async (action: Parameters<HubCall['may']>[0], keys: readonly string[]) => {
      const permissions = keys.map((key) =>
        action === 's3:ListBucket'
          ? { action, resource: { bucket }, values: { 's3:prefix': key } }
          : { action, resource: { bucket, key }, values: {} },
      );
      return keys[(await this.#api.authorizer.allows(sender, permissions, { signal })).indexOf(false)];
    };
    return {
      may: async (action, ...keys) => (await findRefused(action, keys)) === undefined,
      require: async (action, ...keys) => {
        const key = await findRefused(action, keys);
        if (key === undefined) return;
        const need = `This request needs ${action} for s3://${bucket}/${key}`;
        throw holder ? hubError('Forbidden', need) : hubError('InvalidToken', `${need}. ${tokenAdvice}`);
      },
      scopedToken: (scope, lifetimeMs) => {
        if (holder === undefined) return undefined;
        const expiresAtMs = Math.floor(clock.wallMs() + lifetimeMs);
        return makeToken({ ...holder.claim, scope, expiresAtMs }, holder.credential.secretAccessKey, bucket);
      },
    } satisfies Partial<HubCall>;
  }
}

function parseTarget(target: string) {
  const { path, query } = splitTarget(target);
  const [, , name = '', ...rest] = path.split('/');
  checkBucketName(name);
  return { name, path: `/${rest.join('/')}`, query: new URLSearchParams(query) };
}
