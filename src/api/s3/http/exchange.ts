/** Handles one request from its head to the end of the response. Both HTTP servers use this code. */

import { throwIfAborted } from '../../../base/async/abort.ts';
import { type Requester, shareOf } from '../../../base/async/fair-shares.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../base/errors.ts';
import type { RequestId } from '../../../base/ids.ts';
import { splitTarget } from '../../../clients/s3/sigv4/canonical.ts';
import type { BodySource } from '../../../store/object/store.ts';
import type { AuthorizedRequest } from '../authorizer.ts';
import type { CorsHeaders } from '../cors.ts';
import type { EdgeRoute } from '../edge-requests.ts';
import { s3Error, toFailure } from '../errors.ts';
import { type Form, readForm } from '../form/form.ts';
import { type Destination, hasMoved } from '../forwarding.ts';
import { hubFailureReply, type SideCall } from '../hub-api.ts';
import { explainMinioPath, refuseMinioExtension } from '../minio-requests.ts';
import { actionOf, errorReply, type Reply } from '../operation.ts';
import { RepeatableBody } from '../repeatable-body.ts';
import type { RequestHead } from '../request.ts';
import type { IncomingBody } from '../s3-api.ts';
import { isStsRequest, stsErrorReply } from '../sts/protocol.ts';
import type { Client } from '../trusted-proxies.ts';
import { landingReply } from './browser-landing.ts';
import type { HttpDate } from './http-date.ts';
import type { HttpServerOptions } from './http-server.ts';
import { chooseReply, sendWhiteSpace } from './late-reply.ts';
import { type LoadLimiter, refuseAsOverloaded } from './load-limiter.ts';
import type { Outcome } from './request-record.ts';
import { checkForwardedHead, checkFraming, originForm } from './request-syntax.ts';
import { bodyBytes, sendBuffers, sendStream, withoutDeclaration } from './send-body.ts';
import type { Transport } from './transport.ts';

/** The settings and services that all requests of a server use. */
export type ExchangeContext = Omit<HttpServerOptions, 'listen'> & {
  readonly date: HttpDate;
  readonly work: LoadLimiter;
  /** Whether the server is stopping. Each response is then the last on its connection. */
  readonly isDraining: () => boolean;
};

/** Responses up to this size do not count against the client's memory quota. */
const uncountedBytes = 64 * 1024;

export class Exchange {
  /** Undefined until the request is authorized. */
  requester: Requester | undefined;
  readonly #context: ExchangeContext;
  readonly #transport: Transport;
  readonly #requestId: RequestId;
  readonly #head: RequestHead;
  readonly #client: Client;
  readonly #startedAtMs: number;
  #crossOrigin: CorsHeaders | undefined;
  #edgeHeaders: EdgeRoute['headers'];
  #form: Form | undefined;
  #firstByteMs: number | undefined;

  constructor(context: ExchangeContext, transport: Transport) {
    const { head, tlsVersion } = transport;
    this.#context = context;
    this.#transport = transport;
    this.#requestId = context.newRequestId();
    this.#head = head.target.startsWith('/') ? head : { ...head, target: originForm(head.target) };
    const peer = { address: transport.remoteAddress, isSecure: context.tls !== undefined, tlsVersion };
    this.#client = transport.client ?? context.s3Api.proxies.clientOf(peer, head.headers);
    this.#startedAtMs = context.clock.monotonicMs();
  }

  /** Never rejects: a failure becomes an error response, or closes the connection if a response has started. */
  async run(): Promise<void> {
    const outcome: Outcome = { status: 0 };
    const claimedKey = () =>
      this.#context.s3Api.claimedKey(this.#head) ?? shareOf({ key: '', address: this.#client.address });
    const work = this.#context.work.begin(this.#startedAtMs, this.#context.waiting(), claimedKey);
    this.#transport.clientWait.work = work;
    try {
      if (work === undefined) await refuseAsOverloaded();
      this.#checkHead();
      if (this.#head.headers.has('origin')) await this.#readCrossOrigin();
      const reply = await (this.#head.method === 'OPTIONS' ? this.#preflight(outcome) : this.#route(outcome));
      outcome.reply = reply;
      if (reply.failure !== undefined) throw reply.failure;
      const sending = reply.body.kind === 'late' ? this.#sendLate(reply, reply.body.reply, outcome) : this.#send(reply);
      if (sending !== undefined) await sending;
      outcome.status = reply.status;
    } catch (thrown) {
      outcome.error = explainMinioPath(this.#head, toCopysetError(thrown));
      await this.#fail(outcome.error, outcome);
    }
    this.#transport.clientWait.work = undefined;
    const endedAtMs = this.#context.clock.monotonicMs();
    work?.end(endedAtMs);
    this.#report(outcome, endedAtMs);
    if (work === undefined) await this.#pauseClient();
  }

  /**
   * Delays reading from a client that was refused because of overload. Clients that retry immediately would otherwise
   * cost the server as much as the clients that it serves.
   */
  async #pauseClient(): Promise<void> {
    const { clock, limits } = this.#context;
    const { isArriving, signal } = this.#transport;
    // The sleep rejects if the client disconnects.
    if (!isArriving) await clock.sleep(limits.overloadPauseMs, { signal }).catch(() => undefined);
  }

  async #readCrossOrigin(): Promise<void> {
    const { signal } = this.#transport;
    this.#crossOrigin = await this.#context.s3Api.crossOrigin.headersFor(this.#head, { signal });
  }

  async #preflight(outcome: Outcome): Promise<Reply> {
    const reply = await this.#context.s3Api.crossOrigin.preflight(this.#head, { signal: this.#transport.signal });
    outcome.operation = 'Preflight';
    return reply;
  }

  #route(outcome: Outcome): Promise<Reply> {
    refuseMinioExtension(this.#head);
    this.#context.s3Api.checkHubIsOn(this.#head);
    const route = this.#context.s3Api.routeAtEdge?.(this.#head);
    return route === undefined ? this.#serve(outcome) : this.#serveAtEdge(route, outcome);
  }

  async #serveAtEdge({ headers, destination }: EdgeRoute, outcome: Outcome): Promise<Reply> {
    this.#edgeHeaders = headers;
    try {
      if (headers !== undefined) return await this.#serve(outcome);
    } catch (error) {
      if (!isCopysetError(error, 'site.not_home')) throw error;
    }
    this.#edgeHeaders = undefined;
    return await this.#forward(destination, this.#transport.readBody(), outcome);
  }

  async #serve(outcome: Outcome): Promise<Reply> {
    const { s3Api } = this.#context;
    const { signal } = this.#transport;
    if (isStsRequest(this.#head)) return await this.#serveSts(outcome);
    const hub = s3Api.hubFor(this.#head);
    if (hub !== undefined) return await (await hub).serve(this.#sideCall(outcome));
    const formBucket = s3Api.authorizer.bucketOfForm(this.#head);
    const form = formBucket === undefined ? undefined : await this.#readForm(formBucket, outcome);
    const authorized = await s3Api.authorizer.authorize(this.#head, {
      signal,
      client: this.#client,
      form,
      sender: outcome,
    });
    outcome.target = authorized.target;
    outcome.versionId = authorized.query.get('versionId');
    outcome.operation = authorized.operation.name;
    outcome.action = actionOf(authorized.operation, authorized.query);
    const requester = { key: outcome.accessKeyId ?? '', address: this.#client.address };
    this.requester = requester;
    this.#transport.clientWait.work?.chargeTo(shareOf(requester));
    const sizes = 'destination' in authorized ? undefined : authorized.formSizes;
    const source = form?.file(sizes) ?? this.#transport.readBody();
    if ('destination' in authorized) return await this.#forward(authorized.destination, source, outcome);
    const incoming = { source, requester, requestId: this.#requestId, signal, link: this.#transport };
    if (authorized.ownSite === undefined) return await this.#serveHere(authorized, incoming);
    return await this.#serveOrForward(authorized, incoming, outcome);
  }

  #serveSts(outcome: Outcome): Promise<Reply> {
    // Otherwise a slow OpenID provider would count as load, and make this server refuse S3 requests.
    this.#stopCountingAsLoad();
    return this.#context.s3Api.serveSts(this.#sideCall(outcome));
  }

  #sideCall(outcome: Outcome): SideCall {
    const { clientWait, signal } = this.#transport;
    const chargeTo = (requester: Requester) => {
      this.requester = requester;
      clientWait.work?.chargeTo(shareOf(requester));
    };
    const load = { chargeTo, link: this.#transport, stopCountingAsLoad: () => this.#stopCountingAsLoad() };
    const source = this.#transport.readBody();
    return { head: this.#head, client: this.#client, source, requestId: this.#requestId, signal, outcome, ...load };
  }

  #stopCountingAsLoad(): void {
    const { clientWait } = this.#transport;
    clientWait.work?.pause();
    clientWait.work = undefined;
  }

  async #readForm(bucket: string, outcome: Outcome): Promise<Form> {
    const form = await readForm(this.#head, bucket, this.#transport.readBody());
    this.#form = form;
    // The audit log gets these even if the form is refused.
    outcome.target = form.target;
    outcome.action = 's3:PutObject';
    const claimed = /^[\w-]{1,128}/.exec(
      form.fields.get('x-amz-credential') ?? form.fields.get('awsaccesskeyid') ?? '',
    );
    if (claimed !== null) outcome.accessKeyId = claimed[0];
    return form;
  }

  async #serveHere(authorized: AuthorizedRequest, incoming: IncomingBody): Promise<Reply> {
    const reply = await this.#context.s3Api.serve(authorized, incoming);
    return reply.body.kind === 'late' ? await chooseReply(reply, this.#context, this.#transport) : reply;
  }

  /**
   * Forwards a request after all if this site refuses it and names the home. That happens if the home has just moved,
   * if the body has conditions, or if this site's copy of the object is outdated. Nothing was changed in that case.
   */
  async #serveOrForward(authorized: AuthorizedRequest, incoming: IncomingBody, outcome: Outcome): Promise<Reply> {
    const { s3Api, limits } = this.#context;
    // Signed chunks add to the size of a document.
    const maxBytes = authorized.operation.body === 'document' ? 2 * limits.maxDocumentBytes : 0;
    const body = new RepeatableBody(incoming.source, maxBytes);
    try {
      return await this.#serveHere(authorized, { ...incoming, source: body });
    } catch (error) {
      if (!isCopysetError(error, 'site.not_home') || error.details.home === undefined) throw error;
      const options = { signal: incoming.signal, client: this.#client, needsHome: true, form: this.#form };
      const routed = await s3Api.authorizer.authorize(this.#head, options);
      if (!('destination' in routed)) throw error;
      const source = body.again();
      if (source === undefined) throw hasMoved(routed.destination.site);
      using _held = body.heldBytes > uncountedBytes ? await s3Api.holdResponse(body.heldBytes, incoming) : undefined;
      return await this.#forward(routed.destination, source, outcome);
    }
  }

  #forward(destination: Destination, body: BodySource, outcome: Outcome): Promise<Reply> {
    // The other site verifies a form again, so it needs the fields as well as the file.
    const source = this.#form === undefined ? body : this.#form.original();
    if (source === undefined) throw hasMoved(destination.site);
    const { signal } = this.#transport;
    outcome.forwardedTo = destination.site;
    // Waiting for another site is no load on this server. Otherwise a slow site would make it refuse local reads.
    this.#stopCountingAsLoad();
    const { address: clientAddress, isSecure, tlsVersion } = this.#client;
    const origin = { requestId: this.#requestId, clientAddress, isSecure, tlsVersion, key: this.requester?.key };
    return this.#context.s3Api.forward(this.#head, { ...destination, ...origin, source, signal });
  }

  async #sendLate(reply: Reply, work: Promise<Reply>, outcome: Outcome): Promise<void> {
    const transport = this.#transport;
    this.#begin(reply);
    await sendWhiteSpace(work, this.#context, transport);
    const last = await work.catch((thrown: unknown) => {
      outcome.error = toCopysetError(thrown);
      return this.#errorReply(outcome.error);
    });
    outcome.reply = last;
    await transport.send(withoutDeclaration(last));
    await transport.end();
  }

  #checkHead(): void {
    throwIfAborted(this.#transport.signal);
    if (this.#head.headers.count > this.#context.limits.maxHeaders) {
      throw s3Error('RequestHeaderSectionTooLarge');
    }
    if (this.#head.forwarded !== undefined) checkForwardedHead(this.#head);
    checkFraming(this.#head.headers);
    // A balancer without health checks asks for this. It cannot tell one 503 from another, but it counts a closed
    // connection as a failure of the node.
    if (this.#head.headers.has('x-copyset-if-not-ready') && this.#context.isReady?.() === false) {
      this.#transport.cut();
      throw new CopysetError('not_serving', 'this server is not ready');
    }
  }

  async #fail(error: CopysetError, outcome: Outcome): Promise<void> {
    const transport = this.#transport;
    const landing = error.code === 'access.denied' ? landingReply(this.#head, this.#context) : undefined;
    const reply = landing ?? this.#errorReply(error);
    const isLate = transport.hasBegun || transport.signal.aborted;
    try {
      if (isLate) transport.cut();
      else outcome.status = await this.#sendError(reply);
    } catch {
      // The client has disconnected. The original error is the one that is logged.
      transport.cut();
    }
  }

  /** Resolves with the status that was sent. A long error needs memory, and the refusal of that must get through. */
  async #sendError(reply: Reply): Promise<number> {
    try {
      await this.#send(reply);
      return reply.status;
    } catch (error) {
      if (this.#transport.hasBegun || !isCopysetError(error, 'busy')) throw error;
      const refusal = this.#errorReply(error);
      await this.#send(refusal, false);
      return refusal.status;
    }
  }

  #errorReply(error: CopysetError): Reply {
    if (isStsRequest(this.#head)) return stsErrorReply(error, this.#requestId);
    if (this.#context.s3Api.isForHub(this.#head)) return hubFailureReply(toFailure(error));
    const resource = splitTarget(this.#head.target).path;
    return errorReply(toFailure(error), { resource, requestId: this.#requestId });
  }

  /** Sends the reply. Returns undefined instead of a promise if everything was sent without waiting. */
  #send(reply: Reply, isCounted = true): Promise<void> | undefined {
    const sending =
      reply.body.kind === 'buffers'
        ? sendBuffers(this.#transport, reply.body, () => this.#begin(reply))
        : this.#sendWhole(reply, isCounted);
    return sending === undefined ? this.#transport.end() : sending.then(() => this.#transport.end());
  }

  #sendWhole(reply: Reply, isCounted: boolean): Promise<void> | undefined {
    if (reply.body.kind === 'stream') return sendStream(this.#transport, reply.body.buffers, () => this.#begin(reply));
    const bytes = reply.body.kind === 'bytes' && this.#head.method !== 'HEAD' ? reply.body.bytes : undefined;
    // The reply to a write counts too. If it is refused, the client repeats the request as after a lost reply.
    const isLarge = bytes !== undefined && bytes.byteLength > uncountedBytes;
    if (isCounted && isLarge && this.requester !== undefined) return this.#sendCounted(reply, bytes, this.requester);
    this.#begin(reply);
    return bytes && this.#transport.send(bytes);
  }

  async #sendCounted(reply: Reply, bytes: Uint8Array, requester: Requester): Promise<void> {
    const transfer = { requester, signal: this.#transport.signal, link: this.#transport };
    using _held = await this.#context.s3Api.holdResponse(bytes.byteLength, transfer);
    this.#begin(reply);
    await this.#transport.send(bytes);
  }

  #begin(reply: Reply): void {
    // A request that was never authorized must not make the forwarding site hold back the key that it names.
    const changedKeys = this.requester === undefined ? [] : reply.changedKeys;
    this.#transport.begin({ status: reply.status, headers: this.#headersOf(reply), changedKeys });
    this.#firstByteMs ??= this.#context.clock.monotonicMs() - this.#startedAtMs;
  }

  #headersOf({ status, headers, body }: Reply): Record<string, string> {
    const own: Record<string, string> = {
      ...headers,
      'x-amz-request-id': this.#requestId,
      'x-amz-id-2': this.#requestId,
      'x-content-type-options': 'nosniff',
      server: 'Copyset',
      date: this.#context.date.now(),
    };
    const hasLength = status !== 204 && status !== 304 && headers['content-length'] === undefined;
    if (hasLength && body.kind !== 'late' && body.kind !== 'stream') own['content-length'] = String(bodyBytes(body));
    const { isArriving, awaitsContinue } = this.#transport;
    // The connection is not reused after an unfinished request, whose rest would be parsed as the next request.
    if (isArriving || awaitsContinue || this.#context.isDraining()) own.connection = 'close';
    return Object.assign(own, this.#crossOrigin, this.#edgeHeaders);
  }

  #report(outcome: Outcome, endedAtMs: number): void {
    const { operation, accessKeyId, reply, status, error } = outcome;
    const { s3Api, log } = this.#context;
    const head = this.#head;
    const { target, action } = outcome.action === undefined ? s3Api.authorizer.describe(head) : outcome;
    log({
      requestId: this.#requestId,
      method: head.method,
      path: splitTarget(head.target).path,
      target,
      copySource: s3Api.authorizer.describeSource(head),
      versionId: outcome.versionId ?? reply?.headers['x-amz-version-id'],
      objects: reply?.objects,
      remoteAddress: this.#client.address,
      forwardedTo: outcome.forwardedTo,
      forwardedBy: head.forwarded?.site,
      accessKeyId: accessKeyId ?? s3Api.claimedKey(head),
      action,
      operation,
      status,
      error,
      code: error && toFailure(error).code,
      receivedBytes: this.#transport.receivedBytes,
      sentBytes: this.#transport.sentBytes,
      durationMs: endedAtMs - this.#startedAtMs,
      firstByteMs: this.#firstByteMs,
    });
  }
}
