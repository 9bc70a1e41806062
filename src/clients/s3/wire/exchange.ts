/**
 * Sends a request and waits for the response headers. A large body is sent only after `100 Continue`, so that a
 * rejected request does not waste bandwidth (RFC 9110, 10.1.1). Sending stops if the response arrives early.
 */
import type { Agent, ClientRequest, IncomingMessage } from 'node:http';
import { request as secureRequest } from 'node:https';
import { abortedError, anySignal, type CallOptions } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { http } from '../../../base/net/node-http.ts';
import type { HeaderPair } from '../../../contracts/s3/sigv4/sign.ts';
import { S3Response, transportError } from './response.ts';

export type OutgoingRequest = {
  readonly isSecure: boolean;
  /** Host and port as in the URL of the endpoint, for messages. */
  readonly authority: string;
  readonly host: string;
  readonly port: number;
  readonly method: string;
  readonly target: string;
  readonly headers: readonly HeaderPair[];
  /** Length of the body including chunk signatures. */
  readonly bytes: number;
  readonly body: () => AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
};

export type Transport = {
  readonly agent: Agent;
  readonly clock: Clock;
  readonly stallTimeoutMs: number;
  readonly maxDocumentBytes: number;
};

const expectContinueFromBytes = 2 ** 21;
/** How long to wait for `100 Continue` before sending the body anyway. Some servers ignore the `Expect` header. */
const continueTimeoutMs = 1000;

/** `onRelease` is called once, at the end of the exchange or when it fails. */
export async function exchange(
  outgoing: OutgoingRequest,
  transport: Transport,
  options: CallOptions & { readonly onRelease: () => void },
): Promise<S3Response> {
  const requestName = `${outgoing.method} ${outgoing.target.split('?')[0]}`;
  const request = start(outgoing, transport);
  const stop = stopOn(request, { ...transport, requestName, signal: options.signal });
  const release = () => {
    stop.disarm();
    if (!request.writableFinished) request.destroy();
    options.onRelease();
  };
  request.once('close', release);
  try {
    const response = await awaitResponse(request, outgoing, transport);
    return new S3Response({ ...transport, response, requestName, failure: stop.failure, onRelease: release });
  } catch (error) {
    request.destroy();
    release();
    throw stop.failure() ?? transportError(error, requestName, outgoing.authority);
  }
}

/** A store returns all the headers that an upload has sent, which can exceed Node's limit of 16 KiB. */
const maxHeaderSize = 64 * 1024;

function start(outgoing: OutgoingRequest, { agent }: Transport): ClientRequest {
  const { isSecure, host, port, method, target, bytes } = outgoing;
  const headers: Record<string, string> = Object.fromEntries(outgoing.headers);
  if (bytes > 0 || method === 'PUT' || method === 'POST') headers['content-length'] = String(bytes);
  if (bytes >= expectContinueFromBytes) headers.expect = '100-continue';
  const open = isSecure ? secureRequest : http.request;
  const request = open({ host, port, method, path: target, headers, agent, setHost: false, maxHeaderSize });
  // `awaitResponse` reports errors before the response. Later errors show up as an incomplete response body.
  request.on('error', () => undefined);
  return request;
}

/** Destroys the request if the signal aborts or the socket times out. `failure` then returns the reason. */
function stopOn(
  request: ClientRequest,
  { requestName, signal, stallTimeoutMs }: CallOptions & Transport & { requestName: string },
) {
  let failure: CopysetError | undefined;
  const end = (error: CopysetError) => {
    failure ??= error;
    request.destroy(error);
  };
  const onAbort = () => end(abortedError(signal as AbortSignal));
  request.on('timeout', () =>
    end(new CopysetError('timeout', `${requestName}: no data was transferred for ${stallTimeoutMs} ms`)),
  );
  if (signal?.aborted) onAbort();
  else signal?.addEventListener('abort', onAbort, { once: true });
  return { failure: () => failure, disarm: () => signal?.removeEventListener('abort', onAbort) };
}

/** The abort reason that stops sending the body. It is created only once, because capturing a stack trace is slow. */
const hasResponse = new CopysetError('request.aborted', 'the response has arrived');

async function awaitResponse(
  request: ClientRequest,
  outgoing: OutgoingRequest,
  transport: Transport,
): Promise<IncomingMessage> {
  const answered = new AbortController();
  const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
  request.once('response', (response: IncomingMessage) => {
    // The code that reads the body receives these errors.
    response.on('error', () => undefined);
    resolve(response);
    answered.abort(hasResponse);
  });
  const fail = (error: Error) => {
    reject(error);
    answered.abort(hasResponse);
  };
  request.once('error', fail);
  request.once('upgrade', (_, socket) => {
    socket.destroy();
    fail(new CopysetError('not_serving', 'the endpoint switched to a protocol other than HTTP'));
  });
  const sending = send(request, outgoing, { ...transport, signal: answered.signal });
  return Promise.race([promise, sending.then(() => promise)]);
}

type SendContext = Transport & { readonly signal: AbortSignal };

/** Sends the body. Resolves when everything is sent or the response has arrived. Throws if the body cannot be read. */
async function send(request: ClientRequest, { bytes, body }: OutgoingRequest, context: SendContext): Promise<void> {
  if (bytes >= expectContinueFromBytes) await waitForContinue(request, context);
  else if (bytes > 0 && request.socket === null) await waitForEvent(request, 'socket', context.signal);
  if (context.signal.aborted) return;
  const pieces = body();
  if (Symbol.iterator in pieces) {
    request.cork(); // the data is in memory already, so one system call can send all of it
    for (const piece of pieces) request.write(piece);
    request.end();
    return;
  }
  request.socket?.setTimeout(0); // a slow source must not count as a stalled endpoint
  for await (const piece of pieces) {
    if (context.signal.aborted) return;
    request.socket?.setTimeout(context.stallTimeoutMs);
    if (!request.write(piece)) await waitForEvent(request, 'drain', context.signal);
    request.socket?.setTimeout(0);
  }
  if (context.signal.aborted) return;
  request.socket?.setTimeout(context.stallTimeoutMs);
  request.end();
}

async function waitForContinue(request: ClientRequest, { clock, signal }: SendContext): Promise<void> {
  const continued = new AbortController();
  request.once('continue', () => continued.abort());
  await clock.sleep(continueTimeoutMs, { signal: anySignal(continued.signal, signal) }).catch(() => undefined);
}

/** Waits for the event, or until `signal` aborts because the response has arrived or the request has failed. */
async function waitForEvent(request: ClientRequest, event: 'drain' | 'socket', signal: AbortSignal): Promise<void> {
  if (signal.aborted) return;
  const { promise, resolve } = Promise.withResolvers<void>();
  const proceed = () => resolve();
  request.once(event, proceed);
  signal.addEventListener('abort', proceed, { once: true });
  await promise;
  request.off(event, proceed);
  signal.removeEventListener('abort', proceed);
}
