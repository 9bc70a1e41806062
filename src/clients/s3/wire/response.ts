/**
 * A response whose body is read in pieces or as a document. A body that is shorter than its Content-Length is an error.
 * The connection is reused if the body was read completely, and closed otherwise.
 */
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { finished } from 'node:stream/promises';
import { assert } from '../../../base/assert.ts';
import { concatBytes, copyInto } from '../../../base/bytes.ts';
import { CopysetError, type ErrorCode, isCopysetError, toCopysetError } from '../../../base/errors.ts';
import { give } from '../../../base/memory/block-memory.ts';
import { parseXml, type XmlNode } from './xml.ts';

export type ResponseDependencies = {
  readonly response: IncomingMessage;
  /** Method and path, for error messages. */
  readonly requestName: string;
  readonly stallTimeoutMs: number;
  readonly maxDocumentBytes: number;
  /** Returns the error if the client ended the request itself, because of an abort or a timeout. */
  readonly failure: () => CopysetError | undefined;
  readonly onRelease: () => void;
};

export class S3Response {
  readonly #deps: ResponseDependencies;
  #isReleased = false;

  constructor(deps: ResponseDependencies) {
    this.#deps = deps;
  }

  get status(): number {
    return this.#deps.response.statusCode ?? 0;
  }

  get headers(): IncomingHttpHeaders {
    return this.#deps.response.headers;
  }

  header(name: string): string | undefined {
    const value = this.headers[name];
    return Array.isArray(value) ? value.join(',') : value;
  }

  /** Streams the body. Releases the response at the end. A slow reader does not cause a timeout. */
  async *chunks(): AsyncGenerator<Uint8Array, void, undefined> {
    const { response, requestName, stallTimeoutMs } = this.#deps;
    try {
      const pieces = response[Symbol.asyncIterator]() as AsyncIterator<Buffer>;
      for (;;) {
        setStallTimeout(response, stallTimeoutMs);
        const next = await pieces.next();
        // Leave the timeout alone at the end, because the connection may already be serving another request.
        if (next.done === true) return;
        setStallTimeout(response, 0);
        yield next.value;
      }
    } catch (error) {
      throw this.#deps.failure() ?? transportError(error, requestName);
    } finally {
      this.release();
    }
  }

  /** Reads the whole body. Rejects with `request.too_large` if the body exceeds `maxBytes`. */
  async bytes(maxBytes: number): Promise<Uint8Array> {
    const pieces: Uint8Array[] = [];
    let received = 0;
    for await (const piece of this.chunks()) {
      received += piece.byteLength;
      if (received > maxBytes) {
        throw new CopysetError(
          'request.too_large',
          `${this.#deps.requestName}: the response has more than ${maxBytes} bytes`,
        );
      }
      pieces.push(piece);
    }
    return concatBytes(...pieces);
  }

  /**
   * Reads the body into `target`, which must have exactly the body's length. For large bodies, this is faster than
   * `bytes`. A failed read gives `target` back.
   */
  async fill(target: Uint8Array): Promise<Uint8Array> {
    const { response, requestName, stallTimeoutMs } = this.#deps;
    let filled = 0;
    response.socket.setTimeout(stallTimeoutMs);
    const onData = (piece: Uint8Array) => {
      copyInto(target, piece, filled);
      filled += piece.byteLength;
    };
    response.on('data', onData);
    try {
      await finished(response);
      assert(filled === target.byteLength, 'no earlier bytes remain in the buffer');
      return target;
    } catch (error) {
      response.off('data', onData);
      give(target);
      throw this.#deps.failure() ?? transportError(error, requestName);
    } finally {
      this.release();
    }
  }

  async document(): Promise<XmlNode> {
    return parseXml(await this.bytes(this.#deps.maxDocumentBytes));
  }

  async discard(): Promise<void> {
    await this.bytes(this.#deps.maxDocumentBytes);
  }

  /** Releases the connection. Further calls have no effect. */
  release(): void {
    if (this.#isReleased) return;
    this.#isReleased = true;
    const { response } = this.#deps;
    // the connection can only be reused when all data was read
    if (response.complete) response.resume();
    else response.destroy();
    this.#deps.onRelease();
  }
}

/**
 * Sets the socket's timeout if the response still has a socket. `node:http` detaches the socket once the whole body has
 * arrived, which can be before a slow reader has consumed it.
 */
function setStallTimeout({ socket }: { readonly socket: Socket | null }, timeoutMs: number): void {
  socket?.setTimeout(timeoutMs);
}

export type ErrorResponse = {
  /** Method and path, for the message. */
  readonly requestName: string;
  /** The host and port of the endpoint. */
  readonly endpoint?: string;
  readonly bucket?: string | undefined;
  readonly status: number;
  /** Empty if the response has no error document, as for HEAD. */
  readonly s3Code: string;
  /** Copyset adds its own code if the S3 code is too general. */
  readonly storeCode?: string | undefined;
  readonly message: string;
  readonly retryAfterMs: number | undefined;
  /** The region of the bucket, if the endpoint returned it. */
  readonly region: string | undefined;
};

type Subject = 'bucket' | 'object' | 'upload' | 'range';
type ErrorMapping = { readonly code: ErrorCode; readonly what?: Subject };

const byS3Code: Readonly<Record<string, ErrorMapping>> = {
  NoSuchBucket: { code: 'not_found', what: 'bucket' },
  NoSuchKey: { code: 'not_found', what: 'object' },
  NoSuchUpload: { code: 'not_found', what: 'upload' },
  BucketAlreadyExists: { code: 'already_exists' },
  BucketAlreadyOwnedByYou: { code: 'already_exists' },
  BucketNotEmpty: { code: 'not_empty' },
  ExpiredToken: { code: 'access.denied' },
  InvalidToken: { code: 'access.denied' },
  BadDigest: { code: 'request.digest_mismatch' },
  InvalidDigest: { code: 'request.digest_mismatch' },
  XAmzContentSHA256Mismatch: { code: 'request.digest_mismatch' },
  EntityTooLarge: { code: 'request.too_large' },
  KeyTooLongError: { code: 'request.too_large' },
  InvalidRange: { code: 'request.invalid', what: 'range' },
  RequestTimeout: { code: 'timeout' },
  IncompleteBody: { code: 'closed' },
  InsufficientStorage: { code: 'disk.full' },
  QuotaExceeded: { code: 'disk.full' },
  XMinioStorageFull: { code: 'disk.full' },
  XMinioAdminBucketQuotaExceeded: { code: 'disk.full' },
  SlowDown: { code: 'busy' },
  RequestLimitExceeded: { code: 'busy' },
  TooManyRequests: { code: 'busy' },
};

const byStatus: Readonly<Record<number, ErrorMapping>> = {
  401: { code: 'access.denied' },
  403: { code: 'access.denied' },
  404: { code: 'not_found' },
  405: { code: 'unsupported' },
  408: { code: 'timeout' },
  409: { code: 'conflict' },
  412: { code: 'precondition_failed' },
  413: { code: 'request.too_large' },
  416: { code: 'request.invalid', what: 'range' },
  429: { code: 'busy' },
  501: { code: 'unsupported' },
  507: { code: 'disk.full' },
};

/**
 * Converts an error response to one of our error codes. The message names the request and the endpoint's error, but
 * never contains headers or credentials. Source: "Error responses", Amazon S3 API reference.
 */
export function responseError(refusal: ErrorResponse): CopysetError {
  const { requestName, endpoint, bucket, status, s3Code, storeCode, retryAfterMs } = refusal;
  const { code, what } = mapError(s3Code, status);
  return new CopysetError(code, `${requestName} failed with status ${status}${describe(refusal)}`, {
    details: {
      status,
      ...(s3Code !== '' && { s3: s3Code }),
      ...(storeCode !== undefined && { storeCode }),
      ...((s3Code === 'LockHeld' || status === 400) && { explanation: refusal.message.slice(0, maxExplanationLength) }),
      ...(what !== undefined && { what }),
      ...(endpoint !== undefined && { endpoint }),
      ...(what === 'bucket' && bucket !== undefined && { bucket }),
      ...(retryAfterMs !== undefined && { retryAfterMs }),
    },
  });
}

function mapError(s3Code: string, status: number): ErrorMapping {
  const own = Object.hasOwn(byS3Code, s3Code) ? byS3Code[s3Code] : undefined;
  // An error document with status 200 means that the server failed after it had accepted the request.
  const isServerError = status >= 500 || status < 300;
  return own ?? byStatus[status] ?? { code: isServerError ? 'not_serving' : 'request.invalid' };
}

const maxMessageLength = 300;
/** An explanation of the store may end with a command that names a long key. */
const maxExplanationLength = 4096;

function describe({ s3Code, message, region, status }: ErrorResponse): string {
  const moved = region !== undefined && status < 404 ? `; the bucket is in region ${region}` : '';
  const text = [s3Code, message].filter((part) => part !== '').join(': ');
  return `${text === '' ? '' : ` (${text.slice(0, maxMessageLength)})`}${moved}`;
}

const unreachableCodes = ['ECONNREFUSED', 'ENOTFOUND', 'EAI_AGAIN', 'EHOSTUNREACH', 'ENETUNREACH', 'EHOSTDOWN'];
const networkCalls = ['connect', 'getaddrinfo', 'bind', 'read', 'write', 'shutdown'];
const disconnectCodes = ['ECONNRESET', 'EPIPE', 'ECONNABORTED', 'ERR_STREAM_PREMATURE_CLOSE'];

/** The error for a failed connection. `endpoint` is the host and port that the client connected to. */
export function transportError(error: unknown, requestName: string, endpoint?: string): CopysetError {
  if (error instanceof CopysetError) return error;
  const { code = '', syscall } = error as NodeJS.ErrnoException;
  // Network failures have too many error codes to list, so any failed network call counts as `not_serving`, not as a
  // bug.
  const errorCode = transportCode(code) ?? (networkCalls.includes(syscall ?? '') ? 'not_serving' : undefined);
  if (errorCode === undefined) return toCopysetError(error);
  const where = endpoint === undefined ? '' : ` at ${endpoint}`;
  const details = endpoint === undefined ? {} : { endpoint };
  return new CopysetError(errorCode, `${requestName}: ${explanations[errorCode]} (${code}${where})`, {
    cause: error,
    details,
  });
}

type TransportCode = 'not_serving' | 'closed' | 'timeout' | 'request.invalid';

const explanations: Readonly<Record<TransportCode, string>> = {
  not_serving: 'the endpoint is not reachable',
  closed: 'the connection was closed unexpectedly',
  timeout: 'the endpoint did not answer in time',
  'request.invalid':
    'the endpoint does not support TLS, its certificate is not trusted, or it asks for a client certificate',
};

function transportCode(code: string): TransportCode | undefined {
  if (unreachableCodes.includes(code) || code.startsWith('HPE_')) return 'not_serving';
  if (disconnectCodes.includes(code)) return 'closed';
  if (code === 'ETIMEDOUT') return 'timeout';
  return /CERT|SIGNATURE|ISSUER|TLS|SSL|EPROTO/.test(code) ? 'request.invalid' : undefined;
}

/** Whether a retry may help. `busy` counts only if the endpoint sent it, not if our own queue is full. */
export function isTransient(error: unknown): error is CopysetError {
  if (isCopysetError(error, 'busy')) return error.details.status !== undefined;
  return isCopysetError(error, 'closed', 'timeout', 'not_serving');
}
