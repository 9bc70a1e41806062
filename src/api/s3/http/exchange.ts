/** Handles one request from its head to the end of the response. Both HTTP servers use this code. */

import { raceAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { assignRequestTo, runRequest } from '../../../base/async/current-team.ts';
import type { Requester } from '../../../base/async/fair-shares.ts';
import { threadTime } from '../../../base/async/thread-time.ts';
import type { ByteSource } from '../../../base/byte-source.ts';
import { utf8 } from '../../../base/bytes.ts';
import { type Clock, settlesWithin } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../base/errors.ts';
import { isHeaderName, isHeaderValue } from '../../../base/header-syntax.ts';
import type { RequestId } from '../../../base/ids.ts';
import { anonymousTeam } from '../../../base/team.ts';
import { splitTarget } from '../../../clients/s3/sigv4/canonical.ts';
import { anonymous, type Identity } from '../../../store/access/credentials.ts';
import { requesterOf } from '../../../store/access/teams.ts';
import type { AuthorizedRequest } from '../authorizer.ts';
import type { CorsHeaders } from '../cors.ts';
import { type EdgeRoute, planInsteadOf } from '../edge-requests.ts';
import { s3Error, toFailure } from '../errors.ts';
import { type Form, readForm } from '../form/form.ts';
import { type Destination, hasMoved } from '../forwarding.ts';
import { hubFailureReply, type SideCall } from '../hub-api.ts';
import type { S3Limits } from '../limits.ts';
import { explainMinioPath, refuseMinioExtension } from '../minio-requests.ts';
import { actionOf, errorReply, type Reply } from '../operation.ts';
import { RepeatableBody } from '../repeatable-body.ts';
import type { HeaderFields, RequestHead } from '../request.ts';
import type { IncomingBody } from '../s3-api.ts';
import { isStsRequest, stsErrorReply } from '../sts/protocol.ts';
import type { Client } from '../trusted-proxies.ts';
import { declaration } from '../xml.ts';
import { Admission, type Queues } from './admission.ts';
import { landingReply } from './browser-landing.ts';
import type { HttpDate } from './http-date.ts';
import type { HttpServerOptions } from './http-server.ts';
import { RequestAudit } from './request-audit.ts';
import type { Outcome, RequestRecord } from './request-record.ts';
import { bodyBytes, sendBuffers, sendStream, withoutDeclaration } from './send-body.ts';
import { type SignsOfLife, startSignsOfLife } from './signs-of-life.ts';
import type { ReplyHead, Transport } from './transport.ts';

/** The settings and services that all requests of a server use. */
export type ExchangeContext = Omit<HttpServerOptions, 'listen'> & {
  readonly date: HttpDate;
  readonly queues: Queues;
  /** Whether the server is stopping. Each response is then the last on its connection. */
  readonly isDraining: () => boolean;
};

/** Responses up to this size do not count against the client's memory quota. */
const uncountedBytes = 64 * 1024;

export class Exchange {
  /** Undefined until the request is authorized. */
  requester: Requester | undefined;
  /** Undefined until the signature is verified or the request is authorized. */
  team: string | undefined;
  readonly #admission: Admission;
  readonly #context: ExchangeContext;
  readonly #transport: Transport;
  readonly #signsOfLife: SignsOfLife | undefined;
  readonly #requestId: RequestId;
  readonly #head: RequestHead;
  readonly #client: Client;
  readonly #startedAtMs: number;
  #crossOrigin: CorsHeaders | undefined;
  #edgeHeaders: EdgeRoute['headers'];
  #audit: RequestAudit | undefined;
  #form: Form | undefined;
  #firstByteMs: number | undefined;

  constructor(context: ExchangeContext, transport: Transport) {
    const { head, tlsVersion } = transport;
    this.#context = context;
    this.#transport = transport;
    this.#signsOfLife = startSignsOfLife(transport, context);
    this.#admission = new Admission(context, transport, this.#signsOfLife);
    this.#requestId = context.newRequestId();
    this.#head = head.target.startsWith('/') ? head : { ...head, target: originForm(head.target) };
    const peer = { address: transport.remoteAddress, isSecure: context.tls !== undefined, tlsVersion };
    this.#client = transport.client ?? context.s3Api.proxies.clientOf(peer, head.headers);
    this.#startedAtMs = context.clock.monotonicMs();
  }

  /** Never rejects: a failure becomes an error response, or closes the connection if a response has started. */
  run(): Promise<void> {
    return runRequest(() => this.#run());
  }

  async #run(): Promise<void> {
    const outcome: Outcome = { status: 0 };
    const turn = this.#context.queues.arrivals.pass();
    if (turn !== undefined) await turn;
    try {
      this.#checkHead();
      if (this.#head.headers.has('origin')) await this.#readCrossOrigin();
      const reply = await (this.#head.method === 'OPTIONS' ? this.#preflight(outcome) : this.#route(outcome));
      outcome.reply = reply;
      if (reply.failure !== undefined) throw reply.failure;
      // A client must not be able to delay its line by not reading. The work of these two kinds is still running.
      if (reply.body.kind !== 'late' && reply.body.kind !== 'stream') this.#audit?.end();
      if (outcome.error !== undefined) await this.#admitFailure();
      const sending = reply.body.kind === 'late' ? this.#sendLate(reply, reply.body.reply, outcome) : this.#send(reply);
      if (sending !== undefined) await sending;
      outcome.status = reply.status;
    } catch (thrown) {
      outcome.error = explainMinioPath(this.#head, toCopysetError(thrown));
      this.#audit?.end();
      if (!this.#admission.hasEntered) await this.#admitFailure();
      await this.#fail(outcome.error, outcome);
    }
    this.#signsOfLife?.stop();
    this.#transport.budget?.forgetTeam();
    this.#admission.end();
    this.#audit?.end();
    this.#context.log(this.#recordOf(outcome));
    if (this.#admission.isRefused) await this.#admission.pauseClient();
  }

  #admit(identity: Identity, outcome: Outcome, isUrgent = false): Promise<void> | undefined {
    const requester = requesterOf(identity, this.#client.address);
    if (identity.kind !== 'anonymous') {
      outcome.accessKeyId = identity.accessKeyId;
      outcome.team = requester.team;
      this.team = requester.team;
    }
    this.#transport.noteTeam?.(requester.team);
    assignRequestTo(this.team ?? requester.team, { isUrgent });
    this.#transport.budget?.chargeTo(this.team ?? requester.team);
    const entering = this.#admission.enter(requester, { isUrgent });
    if (isUrgent) return entering;
    return entering === undefined ? threadTime.turnToStart() : entering.then(() => threadTime.turnToStart());
  }

  /** A request that fails before it is verified waits as an anonymous one. It keeps its error if it gets no turn. */
  async #admitFailure(): Promise<void> {
    // The sender of a forwarded request has queued it already, and holds a turn that all teams need.
    if (this.#head.forwarded !== undefined && !this.#admission.hasSender) return;
    await this.#admission
      .enter(requesterOf(anonymous, this.#client.address), { isUrgent: false })
      ?.catch(() => undefined);
  }

  #chargeTo(identity: Identity): Requester {
    const requester = requesterOf(identity, this.#client.address);
    const { waitedMs } = this.#admission;
    this.team = requester.team;
    this.requester = waitedMs === 0 ? requester : { ...requester, waitedMs };
    return this.requester;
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
      if (headers !== undefined) {
        const reply = await this.#serve(outcome);
        // A download may wait minutes for its blocks. Other requests would be refused if it kept its turn.
        if (reply.body.kind === 'buffers') this.#admission.stopCountingAsLoad();
        return reply;
      }
    } catch (error) {
      if (!isCopysetError(error, 'site.not_home')) throw error;
    }
    this.#edgeHeaders = undefined;
    return await this.#forward(destination, this.#admission.readBody(), outcome);
  }

  async #serve(outcome: Outcome): Promise<Reply> {
    const { s3Api } = this.#context;
    const { signal } = this.#transport;
    // The token service does not count as load, because a slow OpenID provider would then delay S3 requests.
    if (isStsRequest(this.#head)) return await s3Api.serveSts(this.#sideCall(outcome));
    const hub = s3Api.hubFor(this.#head);
    if (hub !== undefined) return await (await hub).serve(this.#sideCall(outcome));
    const formBucket = s3Api.authorizer.bucketOfForm(this.#head);
    const form = formBucket === undefined ? undefined : await this.#readForm(formBucket, outcome);
    const authorized = await s3Api.authorizer.authorize(this.#head, {
      signal,
      client: this.#client,
      form,
      admit: (identity, isUrgent) => this.#admit(identity, outcome, isUrgent),
    });
    outcome.target = authorized.target;
    outcome.versionId = authorized.query.get('versionId');
    outcome.operation = authorized.operation.name;
    outcome.action = actionOf(authorized.operation, authorized.query);
    // Only the other site authorizes a request that is forwarded.
    const readsBody = !('destination' in authorized) && authorized.operation.body !== 'none';
    const turn = this.#admission.enterAuthorized({ readsBody });
    if (turn !== undefined) await turn;
    const requester = this.#chargeTo(authorized.identity);
    const sizes = 'destination' in authorized ? undefined : authorized.formSizes;
    const source = form?.file(sizes) ?? this.#admission.readBody();
    if ('destination' in authorized) return await this.#forward(authorized.destination, source, outcome);
    const { method, authorizesKeys, isUrgent } = authorized.operation;
    const audit = method === 'GET' || method === 'HEAD' || isUrgent ? undefined : this.#auditOf(outcome);
    const room = authorizesKeys ? undefined : audit?.begin();
    if (room !== undefined) await room;
    const incoming = { audit, source, requester, requestId: this.#requestId, signal, link: this.#admission.link };
    if (authorized.ownSite === undefined) return await this.#serveHere(authorized, incoming);
    return await this.#serveOrForward(authorized, incoming, outcome);
  }

  #auditOf(outcome: Outcome): RequestAudit | undefined {
    const { audit } = this.#context;
    if (audit === undefined) return undefined;
    this.#audit ??= new RequestAudit(audit, {
      method: this.#head.method,
      outcome,
      signal: this.#transport.signal,
      record: () => this.#recordOf(outcome),
      onWait: () => this.#admission.stopCountingAsLoad(),
    });
    return this.#audit;
  }

  #sideCall(outcome: Outcome): SideCall {
    const { signal } = this.#transport;
    const admit = async (identity: Identity) => {
      await this.#admit(identity, outcome);
      return this.#chargeTo(identity);
    };
    const load = { admit, link: this.#admission.link, stopCountingAsLoad: () => this.#admission.stopCountingAsLoad() };
    const source = this.#admission.readBody();
    const audit: Pick<SideCall, 'beginChange' | 'beginAccessChange'> = {
      beginChange: () => this.#auditOf(outcome)?.begin(),
      beginAccessChange: (access) => this.#auditOf(outcome)?.beginAccessChange(access),
    };
    return {
      head: this.#head,
      client: this.#client,
      requestId: this.#requestId,
      outcome,
      source,
      signal,
      ...audit,
      ...load,
    };
  }

  async #readForm(bucket: string, outcome: Outcome): Promise<Form> {
    const form = await readForm(this.#head, bucket, this.#admission.readBody());
    this.#form = form;
    // The audit log gets these even if the form is refused.
    outcome.target = form.target;
    outcome.action = 's3:PutObject';
    const unverified = /^[\w-]{1,128}/.exec(
      form.fields.get('x-amz-credential') ?? form.fields.get('awsaccesskeyid') ?? '',
    );
    if (unverified !== null) outcome.accessKeyId = unverified[0];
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

  #forward(destination: Destination, body: ByteSource, outcome: Outcome): Promise<Reply> {
    // The other site verifies a form again, so it needs the fields as well as the file.
    const source = this.#form === undefined ? body : this.#form.original();
    if (source === undefined) throw hasMoved(destination.site);
    const { signal } = this.#transport;
    outcome.forwardedTo = destination.site;
    this.#admission.stopCountingAsLoad();
    const { address: clientAddress, isSecure, tlsVersion } = this.#client;
    const origin = { requestId: this.#requestId, clientAddress, isSecure, tlsVersion, team: outcome.team };
    const asking = outcome.team === undefined ? this.#askForTeam() : {};
    return this.#context.s3Api.forward(this.#head, { ...destination, ...origin, ...asking, source, signal });
  }

  /** Returns the options with which a forwarded request learns its team from the other site. */
  #askForTeam() {
    const { s3Api, queues } = this.#context;
    const connection = this.#transport.socket ?? this;
    const sender = { connection, address: this.#client.address, accessKeyId: s3Api.unverifiedKey(this.#head) };
    const onTeam = (team: string) => {
      queues.likelyClients.learn(sender, team);
      if (team !== anonymousTeam) this.team = team;
      assignRequestTo(team);
      this.#transport.budget?.chargeTo(team);
    };
    return { onTeam, likelyClient: queues.likelyClients.guess(sender) };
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
    this.#audit?.end();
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
    const plan = planInsteadOf(reply.body, this.#head);
    if (plan !== undefined) {
      this.#begin(reply, plan);
      return this.#transport.end();
    }
    const sending =
      reply.body.kind === 'buffers'
        ? sendBuffers(this.#admission.sink, reply.body, () => this.#begin(reply))
        : this.#sendWhole(reply, isCounted);
    return sending === undefined ? this.#end() : sending.then(() => this.#end());
  }

  #end(): Promise<void> | undefined {
    this.#signsOfLife?.stop();
    // The client decides how long it takes to discard the rest of its body.
    if (this.#transport.isArriving) this.#admission.end();
    return this.#transport.end();
  }

  #sendWhole(reply: Reply, isCounted: boolean): Promise<void> | undefined {
    if (reply.body.kind === 'stream')
      return sendStream(this.#admission.sink, reply.body.buffers, () => this.#begin(reply));
    const bytes = reply.body.kind === 'bytes' && this.#head.method !== 'HEAD' ? reply.body.bytes : undefined;
    // The reply to a write counts too. If it is refused, the client repeats the request as after a lost reply.
    const isLarge = bytes !== undefined && bytes.byteLength > uncountedBytes;
    if (isCounted && isLarge && this.requester !== undefined) return this.#sendCounted(reply, bytes, this.requester);
    this.#begin(reply);
    return bytes && this.#admission.sink.send(bytes);
  }

  async #sendCounted(reply: Reply, bytes: Uint8Array, requester: Requester): Promise<void> {
    const transfer = { requester, signal: this.#transport.signal, link: this.#admission.link };
    using _held = await this.#context.s3Api.holdResponse(bytes.byteLength, transfer);
    this.#begin(reply);
    await this.#admission.sink.send(bytes);
  }

  #begin(reply: Reply, plan?: ReplyHead['plan']): void {
    // A request that was never authorized must not make the forwarding site hold back the key that it names.
    const changedKeys = this.requester === undefined ? [] : reply.changedKeys;
    const headers = this.#headersOf(reply);
    this.#transport.begin({ status: reply.status, headers, changedKeys, plan });
    this.#signsOfLife?.expect(headers);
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

  #recordOf(outcome: Outcome): RequestRecord {
    const { operation, accessKeyId, reply, status, error } = outcome;
    const { s3Api, clock } = this.#context;
    const head = this.#head;
    const { target, action } = outcome.action === undefined ? s3Api.authorizer.describe(head) : outcome;
    return {
      requestId: this.#requestId,
      method: head.method,
      path: splitTarget(head.target).path,
      target,
      copySource: outcome.copySource ?? s3Api.authorizer.describeSource(head),
      versionId: outcome.versionId ?? reply?.headers['x-amz-version-id'],
      objects: reply?.objects,
      access: outcome.access,
      isAudited: this.#audit?.isRecorded,
      remoteAddress: this.#client.address,
      forwardedTo: outcome.forwardedTo,
      // Only a `SlowDown` response has the header Retry-After.
      isRefusedThere: outcome.forwardedTo !== undefined && reply?.headers['retry-after'] !== undefined,
      forwardedBy: head.forwarded?.site,
      accessKeyId: accessKeyId ?? s3Api.unverifiedKey(head),
      team: this.requester?.team ?? outcome.team,
      delayMs: this.#admission.delayMs,
      action,
      operation,
      status,
      error,
      code: error && toFailure(error).code,
      receivedBytes: this.#transport.receivedBytes,
      sentBytes: this.#transport.sentBytes,
      durationMs: clock.monotonicMs() - this.#startedAtMs,
      firstByteMs: this.#firstByteMs,
    };
  }
}

type Timing = { readonly clock: Clock; readonly limits: Pick<S3Limits, 'lateReplyMs'> };

/**
 * Replaces a late reply with the ordinary one if that is ready within `lateReplyMs`, or before the headers are known.
 * Otherwise it adds the headers, which are then final.
 */
async function chooseReply(reply: Reply, timing: Timing, { signal }: Transport): Promise<Reply> {
  if (reply.body.kind !== 'late') return reply;
  const { reply: work, headers } = reply.body;
  if (await settlesWithin(work, timing.limits.lateReplyMs, { clock: timing.clock, signal })) return await work;
  const ordinary = await raceAbort(Promise.race([work, headers.proposed]), signal);
  return ordinary ?? { ...reply, headers: { ...reply.headers, ...headers.send() } };
}

/**
 * Sends the XML declaration, which must come first, and then white space until the work has ended. This keeps the
 * client waiting. The response starts with status 200, so an error is returned in the document, as in S3
 * (docs.aws.amazon.com/AmazonS3/latest/API/API_CompleteMultipartUpload.html).
 */
async function sendWhiteSpace(work: Promise<Reply>, timing: Timing, transport: Transport): Promise<void> {
  await transport.send(utf8(declaration));
  do await transport.send(utf8(' '));
  while (!(await settlesWithin(work, timing.limits.lateReplyMs, { clock: timing.clock, signal: transport.signal })));
}

/** Rejects unknown transfer encodings, because the encoded bytes would be stored as data. */
function checkFraming(headers: HeaderFields): void {
  headers.required('host');
  const coding = headers.get('transfer-encoding');
  if (coding !== undefined && coding.toLowerCase() !== 'chunked') {
    throw s3Error('NotImplemented', `Transfer-Encoding: ${coding} is not supported; only chunked is`);
  }
  const expected = headers.get('expect');
  if (expected !== undefined && expected.toLowerCase() !== '100-continue') {
    throw s3Error('InvalidRequest', `Expect: ${expected} is not supported; only 100-continue is`);
  }
}

/** Checks a head that another site or an edge has forwarded, because no HTTP parser of this server has seen it. */
function checkForwardedHead({ method, target, headers }: RequestHead): void {
  const isValid = (name: string) => isHeaderName(name) && headers.all(name).every(isHeaderValue);
  if (!isHeaderName(method) || !/^[!-~\x80-\xff]+$/.test(target) || !headers.names.every(isValid))
    throw s3Error('InvalidRequest', 'The forwarded request contains characters that HTTP does not allow');
}

/**
 * Reduces an absolute URL to its path and query. Clients that use a proxy send such a URL as the request target, and
 * servers must accept it (RFC 9112, section 3.2.2). The host can be dropped, because the Host header repeats it.
 */
function originForm(target: string): string {
  const [, rest] = /^https?:\/\/[^/?]*(.*)$/is.exec(target) ?? [];
  if (rest === undefined) return target;
  return rest.startsWith('/') ? rest : `/${rest}`;
}
