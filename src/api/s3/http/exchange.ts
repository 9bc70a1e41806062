/**
 * Receives one request, dispatches it to one of the `handlers/`, and sends the reply.
 */

import { throwIfAborted } from '../../../base/async/abort.ts';
import { utf8 } from '../../../base/bytes.ts';
import { settlesWithin } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../base/errors.ts';
import { isHeaderName, isHeaderValue } from '../../../base/net/header-syntax.ts';
import { runRequest } from '../../../base/teams/current-team.ts';
import type { Requester } from '../../../base/teams/fair-shares.ts';
import { splitTarget } from '../../../contracts/s3/sigv4/canonical.ts';
import { declaration } from '../../../contracts/s3/write-xml.ts';
import type { CorsHeaders } from '../cors.ts';
import { planInsteadOf } from '../edge-requests.ts';
import { s3Error, toFailure } from '../errors.ts';
import { hubFailureReply } from '../hub-api.ts';
import { explainMinioPath, refuseMinioExtension } from '../minio-requests.ts';
import { errorReply, type Reply } from '../operation.ts';
import type { HeaderFields, RequestHead } from '../request.ts';
import { isStsRequest, stsErrorReply } from '../sts/protocol.ts';
import { landingReply } from './browser-landing.ts';
import { serveAtEdge } from './handlers/edge.ts';
import { serveForm } from './handlers/form.ts';
import { serveS3Request } from './handlers/s3.ts';
import { serveHub, serveSts } from './handlers/side-calls.ts';
import { type ExchangeContext, RunningRequest, uncountedBytes } from './running-request.ts';
import { bodyBytes, sendBuffers, sendStream, sendWritten, withoutDeclaration } from './send-body.ts';
import { type SignsOfLife, startSignsOfLife } from './signs-of-life.ts';
import type { ReplyHead, Transport } from './transport.ts';

export class Exchange {
  readonly #context: ExchangeContext;
  readonly #transport: Transport;
  readonly #signsOfLife: SignsOfLife | undefined;
  readonly #request: RunningRequest;
  #crossOrigin: CorsHeaders | undefined;

  constructor(context: ExchangeContext, transport: Transport) {
    this.#context = context;
    this.#transport = transport;
    this.#signsOfLife = startSignsOfLife(transport, context);
    this.#request = new RunningRequest(context, transport, this.#signsOfLife);
  }

  /** Undefined until the signature is verified or the request is authorized. */
  get team(): string | undefined {
    return this.#request.team;
  }

  /** Never rejects: a failure becomes an error response, or closes the connection if a response has started. */
  run(): Promise<void> {
    return runRequest(() => this.#run());
  }

  async #run(): Promise<void> {
    const request = this.#request;
    const { head, admission, outcome } = request;
    const { queues, s3Api } = this.#context;
    const { signal } = this.#transport;
    const declared = head.headers.get('x-amz-decoded-content-length') ?? head.headers.get('content-length');
    this.#transport.budget?.noteRequest(Number(declared));
    const arriving = queues.arrivals.pass();
    if (arriving !== undefined) await arriving;
    try {
      checkHead(request);
      if (head.headers.has('origin')) this.#crossOrigin = await s3Api.crossOrigin.headersFor(head, { signal });
      const reply = await dispatch(request);
      outcome.reply = reply;
      if (reply.failure !== undefined) throw reply.failure;
      // A client must not be able to delay its line by not reading. The work of these two kinds is still running.
      if (reply.body.kind !== 'late' && reply.body.kind !== 'stream') request.endAudit();
      if (outcome.error !== undefined) await request.admitFailure();
      const sending = reply.body.kind === 'late' ? this.#sendLate(reply, reply.body.reply) : this.#send(reply);
      if (sending !== undefined) await sending;
      outcome.status = reply.status;
    } catch (thrown) {
      outcome.error = explainMinioPath(head, toCopysetError(thrown));
      request.endAudit();
      if (!admission.hasEntered) await request.admitFailure();
      await this.#fail(outcome.error);
    }
    this.#signsOfLife?.stop();
    this.#transport.budget?.forgetTeam();
    admission.end();
    request.endAudit();
    this.#context.log(request.record());
    if (admission.isRefused) await admission.pauseClient();
  }

  async #sendLate(reply: Reply, work: Promise<Reply>): Promise<void> {
    const { outcome } = this.#request;
    const transport = this.#transport;
    this.#begin(reply);
    await sendWhiteSpace(work, this.#request);
    const last = await work.catch((thrown: unknown) => {
      outcome.error = toCopysetError(thrown);
      return this.#errorReply(outcome.error);
    });
    outcome.reply = last;
    this.#request.endAudit();
    await transport.send(withoutDeclaration(last));
    await transport.end();
  }

  async #fail(error: CopysetError): Promise<void> {
    const transport = this.#transport;
    const landing = error.code === 'access.denied' ? landingReply(this.#request.head, this.#context) : undefined;
    const reply = landing ?? this.#errorReply(error);
    const isLate = transport.hasBegun || transport.signal.aborted;
    try {
      if (isLate) transport.cut();
      else this.#request.outcome.status = await this.#sendError(reply);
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
    const { head, id: requestId } = this.#request;
    if (isStsRequest(head)) return stsErrorReply(error, requestId);
    if (this.#context.s3Api.isForHub(head)) return hubFailureReply(toFailure(error));
    const resource = splitTarget(head.target).path;
    return errorReply(toFailure(error), { resource, requestId });
  }

  /** Sends the reply. Returns undefined instead of a promise if everything was sent without waiting. */
  #send(reply: Reply, isCounted = true): Promise<void> | undefined {
    const plan = planInsteadOf(reply.body, this.#request.head);
    if (plan !== undefined) {
      this.#begin(reply, plan);
      return this.#transport.end();
    }
    const sending =
      reply.body.kind === 'buffers'
        ? sendBuffers(this.#request.admission.sink, reply.body, () => this.#begin(reply))
        : this.#sendWhole(reply, isCounted);
    return sending === undefined ? this.#end() : sending.then(() => this.#end());
  }

  #end(): Promise<void> | undefined {
    this.#signsOfLife?.stop();
    // The client decides how long it takes to discard the rest of its body.
    if (this.#transport.isArriving) this.#request.admission.end();
    return this.#transport.end();
  }

  #sendWhole(reply: Reply, isCounted: boolean): Promise<void> | undefined {
    const { head, admission, requester } = this.#request;
    if (reply.body.kind === 'written') return sendWritten(admission.sink, reply.body.write, () => this.#begin(reply));
    if (reply.body.kind === 'stream') return sendStream(admission.sink, reply.body.buffers, () => this.#begin(reply));
    const bytes = reply.body.kind === 'bytes' && head.method !== 'HEAD' ? reply.body.bytes : undefined;
    // The reply to a write counts too. If it is refused, the client repeats the request as after a lost reply.
    const isLarge = bytes !== undefined && bytes.byteLength > uncountedBytes;
    if (isCounted && isLarge && requester !== undefined) return this.#sendCounted(reply, bytes, requester);
    this.#begin(reply);
    return bytes && admission.sink.send(bytes);
  }

  async #sendCounted(reply: Reply, bytes: Uint8Array, requester: Requester): Promise<void> {
    const transfer = { requester, signal: this.#transport.signal, link: this.#request.admission.link };
    using _held = await this.#context.s3Api.holdResponse(bytes.byteLength, transfer);
    this.#begin(reply);
    await this.#request.admission.sink.send(bytes);
  }

  #begin(reply: Reply, plan?: ReplyHead['plan']): void {
    // A request that was never authorized must not make the forwarding site hold back the key that it names.
    const changedKeys = this.#request.requester === undefined ? [] : reply.changedKeys;
    const headers = this.#headersOf(reply);
    this.#transport.begin({ status: reply.status, headers, changedKeys, plan });
    this.#signsOfLife?.expect(headers);
    this.#request.noteFirstByte();
  }

  #headersOf({ status, headers, body }: Reply): Record<string, string> {
    const own: Record<string, string> = {
      ...headers,
      'x-amz-request-id': this.#request.id,
      'x-amz-id-2': this.#request.id,
      'x-content-type-options': 'nosniff',
      server: 'Copyset',
      date: this.#context.date.now(),
    };
    const hasLength = status !== 204 && status !== 304 && headers['content-length'] === undefined;
    if (hasLength && body.kind !== 'late' && body.kind !== 'stream' && body.kind !== 'written')
      own['content-length'] = String(bodyBytes(body));
    const { isArriving, awaitsContinue } = this.#transport;
    // The connection is not reused after an unfinished request, whose rest would be parsed as the next request.
    if (isArriving || awaitsContinue || this.#context.isDraining()) own.connection = 'close';
    return Object.assign(own, this.#crossOrigin, this.#request.edgeHeaders);
  }
}

function dispatch(request: RunningRequest): Promise<Reply> {
  const { head, context } = request;
  if (head.method === 'OPTIONS') return servePreflight(request);
  refuseMinioExtension(head);
  context.s3Api.checkHubIsOn(head);
  const route = context.s3Api.routeAtEdge?.(head);
  return route === undefined ? dispatchByApi(request) : serveAtEdge(request, route, dispatchByApi);
}

function dispatchByApi(request: RunningRequest): Promise<Reply> {
  const { head, context } = request;
  if (isStsRequest(head)) return serveSts(request);
  const hub = context.s3Api.hubFor(head);
  if (hub !== undefined) return serveHub(request, hub);
  const formBucket = context.s3Api.authorizer.bucketOfForm(head);
  return formBucket === undefined ? serveS3Request(request) : serveForm(request, formBucket);
}

async function servePreflight({ context, transport, head, outcome }: RunningRequest): Promise<Reply> {
  const reply = await context.s3Api.crossOrigin.preflight(head, { signal: transport.signal });
  outcome.operation = 'Preflight';
  return reply;
}

/**
 * Sends the XML declaration, which must come first, and then white space until the work has ended. This keeps the
 * client waiting. The response starts with status 200, so an error is returned in the document, as in S3
 * (docs.aws.amazon.com/AmazonS3/latest/API/API_CompleteMultipartUpload.html).
 */
async function sendWhiteSpace(work: Promise<Reply>, { context, transport }: RunningRequest): Promise<void> {
  const { clock, limits } = context;
  await transport.send(utf8(declaration));
  do await transport.send(utf8(' '));
  while (!(await settlesWithin(work, limits.lateReplyMs, { clock, signal: transport.signal })));
}

function checkHead({ context, transport, head }: RunningRequest): void {
  throwIfAborted(transport.signal);
  if (head.headers.count > context.limits.maxHeaders) {
    throw s3Error('RequestHeaderSectionTooLarge');
  }
  if (head.forwarded !== undefined) checkForwardedHead(head);
  checkFraming(head.headers);
  // A balancer without health checks asks for this. It cannot tell one 503 from another, but it counts a closed
  // connection as a failure of the node.
  if (head.headers.has('x-copyset-if-not-ready') && context.isReady?.() === false) {
    transport.cut();
    throw new CopysetError('not_serving', 'this server is not ready');
  }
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
