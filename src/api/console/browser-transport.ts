/** Carries one S3 request of the browser and its response over node:http, and keeps the response harmless. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { finished } from 'node:stream';
import { raceAbort } from '../../base/async/abort.ts';
import { type Clock, deadline, settlesWithin } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { freeIfWhole } from '../../base/memory/block-memory.ts';
import { httpBudgetOf, joinTinyPieces, type ReadBudget } from '../../base/net/read-budget.ts';
import type { ByteSource } from '../../base/streams/byte-source.ts';
import { writeAndWait } from '../../base/streams/write-and-wait.ts';
import { percentDecode, splitTarget, uriEncode } from '../../contracts/s3/sigv4/canonical.ts';
import { ArrivingBody } from '../s3/http/arriving-body.ts';
import { ClientWait, type ReplyHead, type SideWriter, type Transport } from '../s3/http/transport.ts';
import type { S3Limits } from '../s3/limits.ts';
import type { RequestHead } from '../s3/request.ts';
import { type Client, tlsVersionOf } from '../s3/trusted-proxies.ts';

const responseHeaders =
  /^(content-(length|range)|accept-ranges|etag|last-modified|retry-after|date|connection|x-amz-.*|x-copyset-.*)$/;
/** The uploader of an object has chosen these. The page gets them under another name, on which no browser acts. */
const storedHeaders = /^(content-(type|encoding|disposition|language)|cache-control|expires)$/;
/** Browsers run nothing in these types. */
const passiveTypes = /^(image\/(png|jpeg|gif|webp|avif|bmp)|(audio|video)\/[\w.-]+|text\/plain|application\/json)$/;

type Options = {
  readonly clock: Clock;
  readonly limits: S3Limits;
  /** The signed S3 request, which replaces the head that the browser sent. */
  readonly head: RequestHead;
  readonly client: Client;
};

export class BrowserTransport implements Transport {
  readonly head: RequestHead;
  readonly remoteAddress: string;
  readonly tlsVersion: string | undefined;
  readonly socket: Socket;
  readonly client: Client;
  /** node:http has already answered `Expect: 100-continue`. */
  readonly awaitsContinue = false;
  readonly clientWait: ClientWait;
  readonly budget: ReadBudget;
  sentBytes = 0;
  readonly #options: Options;
  readonly #request: IncomingMessage;
  readonly #response: ServerResponse;
  readonly #gone = new AbortController();
  readonly #body: ArrivingBody;
  #proceeded = false;

  constructor(request: IncomingMessage, response: ServerResponse, options: Options) {
    const { clock, limits } = options;
    this.head = options.head;
    this.client = options.client;
    // The address is undefined if the socket is already closed.
    this.remoteAddress = request.socket.remoteAddress ?? '';
    this.tlsVersion = tlsVersionOf(request.socket);
    this.socket = request.socket;
    this.#options = options;
    this.#request = request;
    this.#response = response;
    this.clientWait = new ClientWait(clock, limits);
    this.budget = httpBudgetOf(request.socket, clock);
    this.#body = new ArrivingBody(this);
    if (this.#hasBody()) joinTinyPieces(request);
    response.once('close', () => this.#onClose());
  }

  get signal(): AbortSignal {
    return this.#gone.signal;
  }

  get receivedBytes(): number {
    return this.#body.receivedBytes;
  }

  get isArriving(): boolean {
    return !this.#request.complete;
  }

  get hasBegun(): boolean {
    return this.#response.headersSent;
  }

  interrupt(reason: CopysetError): void {
    if (this.hasBegun) this.cut();
    else this.#body.fail(reason);
  }

  readBody(): ByteSource {
    if (!this.#hasBody()) this.proceed();
    return this.#body;
  }

  proceed(): void {
    if (this.#proceeded) return;
    this.#proceeded = true;
    if (this.#hasBody()) this.#listen();
    else this.#body.end();
  }

  resume(): void {
    this.#request.resume();
  }

  #listen(): void {
    const [request, body] = [this.#request, this.#body];
    request.on('data', (bytes: Buffer) => {
      this.budget.noteInput();
      body.push(bytes);
      freeIfWhole(bytes);
      if (body.isFull) request.pause();
    });
    finished(request, (cause) => {
      if (cause)
        body.fail(new CopysetError('request.aborted', 'the client disconnected during its request', { cause }));
      else body.end();
    });
  }

  begin({ status, headers }: ReplyHead): void {
    const passed = Object.entries(headers).flatMap(([name, value]) => {
      if (storedHeaders.test(name)) return [[`x-copyset-stored-${name}`, value]];
      return responseHeaders.test(name) ? [[name, value]] : [];
    });
    const own = {
      'content-type': harmlessType(headers['content-type'] ?? '', this.head.method),
      'content-disposition': attachment(this.head.target),
      'content-security-policy': "sandbox; default-src 'none'; frame-ancestors 'none'",
    };
    this.#response.sendDate = false;
    this.#response.writeHead(status, { ...Object.fromEntries(passed), ...own });
  }

  async send(bytes: Uint8Array): Promise<void> {
    this.sentBytes += bytes.byteLength;
    const timeoutMs = this.clientWait.timeoutMs(bytes.byteLength);
    using tooLate = deadline(this.#options.clock, timeoutMs, 'the client that takes the reply');
    const written = writeAndWait(this.#response, bytes);
    await this.clientWait.during(raceAbort(raceAbort(written, this.signal), tooLate.signal));
  }

  sideWriter(): SideWriter | undefined {
    // A response that waits behind an earlier one has no socket yet.
    if (this.#request.httpVersionMinor === 0 || this.#response.socket === null) return undefined;
    const send = (bytes: Uint8Array) => {
      this.sentBytes += bytes.byteLength;
      writeAndWait(this.#response, bytes).catch(() => undefined);
    };
    return { send, sendContinue: () => this.#response.writeContinue() };
  }

  async end(): Promise<void> {
    if (this.isArriving) await this.#linger();
    this.#response.end();
  }

  cut(): void {
    this.#response.destroy();
  }

  /** Cancels the operation. The object API defines what happens to a write that is cancelled. */
  #onClose(): void {
    if (this.#response.writableFinished) return;
    const reason = new CopysetError('request.aborted', 'the client disconnected');
    this.#gone.abort(reason);
    this.#body.fail(reason);
  }

  #hasBody(): boolean {
    const { headers } = this.#request;
    return headers['transfer-encoding'] !== undefined || Number(headers['content-length'] ?? 0) > 0;
  }

  /**
   * Discards the rest of the request for a short time, so that the client can receive the response before the
   * connection closes.
   */
  async #linger(): Promise<void> {
    const { clock, limits } = this.#options;
    const { promise: ended, resolve } = Promise.withResolvers<void>();
    this.#request.once('close', resolve).once('end', resolve);
    this.#body.discard();
    await settlesWithin(ended, limits.lingerMs, { clock });
  }
}

/** The response to HEAD has no body that a browser could interpret, so it keeps the object's type. */
function harmlessType(type: string, method: string): string {
  if (method === 'HEAD' && type !== '') return type;
  const essence = type.replace(/;.*/, '').trim().toLowerCase();
  return passiveTypes.test(essence) ? essence : 'application/octet-stream';
}

/** The value of Content-Disposition that saves an object under the last segment of its key (RFC 6266). */
export function attachment(target: string): string {
  const path = Buffer.from(percentDecode(splitTarget(target).path) ?? []).toString();
  return `attachment; filename*=UTF-8''${uriEncode(path.split('/').at(-1) || 'download', { keepSlash: false })}`;
}
