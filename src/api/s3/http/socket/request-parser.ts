/**
 * Parses the requests of one connection. It reads each head, and then finds out which bytes belong to the body. llhttp
 * makes all decisions about framing; `RequestParser` only adds limits.
 */

import { createRequire } from 'node:module';
import { assert } from '../../../../base/assert.ts';
import { emptyBytes } from '../../../../base/bytes.ts';
import { partOf } from '../../../../base/streams/byte-queue.ts';
import { HeaderFields, type RequestHead } from '../../request.ts';
import type { ParserError } from '../client-errors.ts';

export type ParsedHead = RequestHead & {
  readonly minorVersion: number;
  /** Whether the client allows the connection to be reused. */
  readonly keepsAlive: boolean;
  readonly hasBody: boolean;
  readonly expectsContinue: boolean;
};

/** The number of bytes that were parsed. After a failure the connection must be closed. */
type ParseResult = { readonly taken: number; readonly failure: ParserError | undefined };

/** Gets each part of the input that belongs to the body. It must not throw. */
type BodyReceiver = { push(bytes: Uint8Array): void };

const sliceBytes = 16 * 1024;
/** Between two chunks, llhttp gets copies of this size. */
const framingBytes = 256;
/** A whole read of tiny chunks would take several milliseconds, so `takeBody` calls llhttp only this often. */
const maxBodySteps = 6;
/** The limit for the size line of a chunk, including its extensions. node:http has the same limit. */
const maxChunkHeadBytes = 16 * 1024;

export class RequestParser {
  readonly #llhttp: Llhttp;
  readonly #parser: number;
  readonly #maxHeadBytes: number;
  readonly #message = new Message((from, bytes) => {
    // Body bytes are not overhead. They are subtracted here, because `takeBody` adds all parsed bytes.
    this.#overheadBytes = -bytes;
    this.#bodyEnd = this.#bodyStart + from + bytes;
    this.#receiver?.push(partOf(this.#input, this.#bodyStart + from, bytes));
  });
  #headBytes = 0;
  #isChunked = false;
  #overheadBytes = 0;
  /** The bytes that certainly belong to the current chunk and have yet to arrive. */
  #leftInChunk = 0;
  #input: Uint8Array = emptyBytes;
  /** Where in the input the current call of llhttp has begun, and where the last body bytes have ended. */
  #bodyStart = 0;
  #bodyEnd = 0;
  #receiver: BodyReceiver | undefined;

  constructor(llhttp: Llhttp, maxHeadBytes: number) {
    this.#llhttp = llhttp;
    this.#parser = llhttp.open();
    this.#maxHeadBytes = maxHeadBytes;
  }

  close(): void {
    this.#llhttp.close(this.#parser);
  }

  /** Whether part of a head has been received. */
  get isInHead(): boolean {
    return this.#headBytes > 0;
  }

  /** Whether the current request has been received completely. */
  get isComplete(): boolean {
    return this.#message.isComplete;
  }

  /** Parses until the head is complete. The bytes after it are not consumed. */
  takeHead(bytes: Uint8Array): ParseResult & { readonly head: ParsedHead | undefined } {
    let taken = 0;
    while (taken < bytes.byteLength) {
      const { code, taken: more } = this.#llhttp.execute(
        this.#parser,
        bytes.subarray(taken, taken + sliceBytes),
        this.#message,
      );
      taken += more;
      this.#headBytes += more;
      if (this.#headBytes > this.#maxHeadBytes) return { taken, failure: tooLarge, head: undefined };
      if (this.#message.isHeadComplete) return { taken, failure: undefined, head: this.#finishHead() };
      if (code !== ok) return { taken, failure: this.#failure(code), head: undefined };
    }
    return { taken, failure: undefined, head: undefined };
  }

  /** Parses the next part of the body. The bytes after it are not consumed. */
  takeBody(bytes: Uint8Array, receiver: BodyReceiver): ParseResult {
    this.#input = bytes;
    this.#receiver = receiver;
    let taken = 0;
    for (let step = 0; step < maxBodySteps && taken < bytes.byteLength && !this.#message.isComplete; step++) {
      const { code, taken: more } = this.#step(bytes, taken);
      taken += more;
      this.#overheadBytes += more;
      if (this.#isChunked && this.#overheadBytes > maxChunkHeadBytes) return { taken, failure: chunkHeadTooLarge };
      if (code === paused) this.#finishMessage();
      else if (code !== ok) return { taken, failure: this.#failure(code) };
    }
    return { taken, failure: undefined };
  }

  /** Tells the parser that the input has ended. Returns an error if it ended in the middle of a request. */
  finish(): ParserError | undefined {
    const code = this.#llhttp.finish(this.#parser, this.#message);
    return code === ok || code === paused ? undefined : this.#failure(code);
  }

  /** Only the framing of chunks is copied to llhttp. All other bytes are just counted. */
  #step(bytes: Uint8Array, at: number): Execution {
    const [llhttp, parser, message] = [this.#llhttp, this.#parser, this.#message];
    this.#bodyStart = at;
    this.#bodyEnd = -1;
    if (!this.#isChunked) return llhttp.count(parser, bytes.byteLength - at, message);
    const countedBytes = Math.min(this.#leftInChunk, bytes.byteLength - at);
    const execution =
      countedBytes > 0
        ? llhttp.count(parser, countedBytes, message)
        : llhttp.execute(parser, bytes.subarray(at, at + framingBytes), message);
    // llhttp keeps a size that it is still parsing in the same field.
    const endsInData = execution.code === ok && this.#bodyEnd === at + execution.taken;
    this.#leftInChunk = endsInData ? llhttp.leftInChunk(parser) : 0;
    return execution;
  }

  #finishHead(): ParsedHead {
    const [llhttp, parser, message] = [this.#llhttp, this.#parser, this.#message];
    const headers = new HeaderFields(message.rawHeaders);
    const minorVersion = llhttp.minorVersion(parser);
    message.isComplete = false;
    this.#isChunked = headers.has('transfer-encoding');
    this.#overheadBytes = 0;
    llhttp.resume(parser);
    // This empty input completes a request that has no body.
    llhttp.count(parser, 0, message);
    const head = {
      method: llhttp.method(parser),
      target: message.target,
      headers,
      minorVersion,
      keepsAlive: message.keepsAlive,
      hasBody: !message.isComplete,
      expectsContinue: minorVersion > 0 && headers.all('expect').at(-1)?.toLowerCase() === '100-continue',
    };
    if (message.isComplete) this.#finishMessage();
    return head;
  }

  /** Prepares the parser for the next head. */
  #finishMessage(): void {
    const [llhttp, parser, message] = [this.#llhttp, this.#parser, this.#message];
    llhttp.resume(parser);
    if (llhttp.count(parser, 0, message).code === pausedForUpgrade) {
      llhttp.resumeAfterUpgrade(parser);
      llhttp.count(parser, 0, message);
    }
    this.#headBytes = 0;
    this.#input = emptyBytes;
    this.#receiver = undefined;
    message.reset();
  }

  #failure(code: number): ParserError {
    return this.#llhttp.failure(this.#parser, code);
  }
}

const tooLarge: ParserError = { code: 'HPE_HEADER_OVERFLOW' };
const chunkHeadTooLarge: ParserError = { code: 'HPE_CHUNK_EXTENSIONS_OVERFLOW', reason: 'Chunk extensions overflow' };

/** The parts of the current request that llhttp has parsed so far. */
export class Message {
  target = '';
  /** Header names alternating with their values. */
  rawHeaders: string[] = [];
  /** Whether the text that llhttp reported last was a header name or part of one. */
  isInName = false;
  isHeadComplete = false;
  isComplete = false;
  /** Whether the client allows the connection to be reused. */
  keepsAlive = false;
  /** Called for each part of the body; `from` is its offset in the input. */
  readonly onBody: (from: number, bytes: number) => void;

  constructor(onBody: Message['onBody']) {
    this.onBody = onBody;
  }

  /** Prepares for the next head. `isComplete` still describes the current request. */
  reset(): void {
    this.target = '';
    this.rawHeaders = [];
    this.isInName = false;
    this.isHeadComplete = false;
  }
}

/** The result code and the number of bytes that were parsed. */
type Execution = { readonly code: number; readonly taken: number };

/** The parts of the global `WebAssembly` that are used; the Node.js types do not declare it. */
type WasmGlobal = {
  readonly Module: new (bytes: Uint8Array) => object;
  readonly Instance: new (module: object, imports: object) => { readonly exports: unknown };
};

type Exports = {
  readonly memory: { readonly buffer: ArrayBuffer };
  _initialize(): void;
  malloc(bytes: number): number;
  llhttp_alloc(type: number): number;
  llhttp_free(parser: number): void;
  llhttp_execute(parser: number, at: number, bytes: number): number;
  llhttp_finish(parser: number): number;
  llhttp_resume(parser: number): void;
  llhttp_resume_after_upgrade(parser: number): void;
  llhttp_get_error_pos(parser: number): number;
  llhttp_get_error_reason(parser: number): number;
  llhttp_errno_name(code: number): number;
  llhttp_get_method(parser: number): number;
  llhttp_method_name(method: number): number;
  llhttp_get_http_minor(parser: number): number;
};

/**
 * A callback from llhttp. `at` and `bytes` are the address and length of a text, except in the callback for the end of
 * the headers, where the arguments carry flags.
 */
type Callback = (...args: [parser: number, at: number, bytes: number, keepsAlive: number]) => number;

/**
 * The offset of `content_length`, a 64-bit field, in the struct of a parser. llhttp has no function that returns it.
 */
const contentLengthOffset = 32;
const request = 1;
export const ok = 0;
export const paused = 21;
export const pausedForUpgrade = 22;

/**
 * llhttp, the HTTP parser of Node.js, in the WebAssembly build from the npm package undici. All connections use one
 * instance, in which each has a small parser. The module's path is internal to undici, so request-parser.test.ts tests
 * every feature that we rely on.
 */
export class Llhttp {
  /** The maximum size of the input of one call. */
  static readonly scratchBytes = 64 * 1024;
  readonly #exports: Exports;
  readonly #scratch: number;
  readonly #methods: string[] = [];
  /** The message that was parsed last. */
  #message = new Message(() => undefined);
  #memory: Buffer;

  constructor() {
    const { WebAssembly: wasm } = globalThis as unknown as { readonly WebAssembly: WasmGlobal };
    const module = new wasm.Module(loadModule());
    this.#exports = new wasm.Instance(module, { env: this.#callbacks() }).exports as Exports;
    this.#exports._initialize();
    this.#scratch = this.#exports.malloc(Llhttp.scratchBytes);
    this.#memory = Buffer.from(this.#exports.memory.buffer);
  }

  open(): number {
    const parser = this.#exports.llhttp_alloc(request);
    // The underlying buffer is replaced whenever the WebAssembly memory grows.
    this.#memory = Buffer.from(this.#exports.memory.buffer);
    return parser;
  }

  close(parser: number): void {
    this.#exports.llhttp_free(parser);
  }

  /** Parses a copy of `bytes`. */
  execute(parser: number, bytes: Uint8Array, message: Message): Execution {
    assert(bytes.byteLength <= Llhttp.scratchBytes, 'a parser is given a bounded piece');
    this.#memory.set(bytes, this.#scratch);
    return this.count(parser, bytes.byteLength, message);
  }

  /**
   * Like `execute`, but for the data of a body or chunk. llhttp only counts such bytes, so they are not copied and
   * their number is not limited.
   */
  count(parser: number, bytes: number, message: Message): Execution {
    this.#message = message;
    const code = this.#exports.llhttp_execute(parser, this.#scratch, bytes);
    return { code, taken: code === ok ? bytes : this.#exports.llhttp_get_error_pos(parser) - this.#scratch };
  }

  /** Valid only if the last input has ended with data of a chunk. */
  leftInChunk(parser: number): number {
    const at = parser + contentLengthOffset;
    return this.#memory.readUInt32LE(at) + this.#memory.readUInt32LE(at + 4) * 2 ** 32;
  }

  /** Tells llhttp that the input has ended. Returns `ok`, or an error code if the input must not end here. */
  finish(parser: number, message: Message): number {
    this.#message = message;
    return this.#exports.llhttp_finish(parser);
  }

  resume(parser: number): void {
    this.#exports.llhttp_resume(parser);
  }

  /** Continues with HTTP, because the requested protocol upgrade is ignored. */
  resumeAfterUpgrade(parser: number): void {
    this.#exports.llhttp_resume_after_upgrade(parser);
  }

  method(parser: number): string {
    const method = this.#exports.llhttp_get_method(parser);
    this.#methods[method] ??= this.#readString(this.#exports.llhttp_method_name(method));
    return this.#methods[method];
  }

  /** The minor HTTP version of the request. The major version is always 1, because llhttp rejects all others. */
  minorVersion(parser: number): number {
    return this.#exports.llhttp_get_http_minor(parser);
  }

  /**
   * Returns the name and reason of an error as node:http reports them. An example of a name is `HPE_INVALID_METHOD`.
   */
  failure(parser: number, code: number): { readonly code: string; readonly reason: string } {
    const name = this.#exports.llhttp_errno_name(code);
    return { code: this.#readString(name), reason: this.#readString(this.#exports.llhttp_get_error_reason(parser)) };
  }

  /** Reads a NUL-terminated string. */
  #readString(at: number): string {
    return this.#memory.toString('latin1', at, this.#memory.indexOf(0, at));
  }

  /** The callbacks for llhttp, which may report a long URL or header in several pieces. Trailers are ignored. */
  #callbacks(): Record<string, Callback> {
    return {
      wasm_on_message_begin: () => ok,
      wasm_on_status: () => ok,
      wasm_on_url: (_, at, bytes) => {
        this.#message.target += this.#memory.toString('latin1', at, at + bytes);
        return ok;
      },
      wasm_on_header_field: (_, at, bytes) => {
        const { isHeadComplete, isInName, rawHeaders } = this.#message;
        if (isHeadComplete) return ok;
        const text = this.#memory.toString('latin1', at, at + bytes);
        rawHeaders.push(isInName ? (rawHeaders.pop() as string) + text : text);
        this.#message.isInName = true;
        return ok;
      },
      wasm_on_header_value: (_, at, bytes) => {
        const { isHeadComplete, isInName, rawHeaders } = this.#message;
        if (isHeadComplete) return ok;
        const text = this.#memory.toString('latin1', at, at + bytes);
        rawHeaders.push(isInName ? text : (rawHeaders.pop() as string) + text);
        this.#message.isInName = false;
        return ok;
      },
      wasm_on_body: (_, at, bytes) => {
        this.#message.onBody(at - this.#scratch, bytes);
        return ok;
      },
      wasm_on_headers_complete: (...args) => {
        this.#message.isHeadComplete = true;
        this.#message.keepsAlive = args[3] === 1;
        return paused;
      },
      wasm_on_message_complete: () => {
        this.#message.isComplete = true;
        return paused;
      },
    };
  }
}

/** Loads the WebAssembly binary of llhttp. */
function loadModule(): Uint8Array {
  const require = createRequire(import.meta.url);
  return require('undici/lib/llhttp/llhttp_simd-wasm.js') as Uint8Array;
}
