/**
 * A response whose body is read in pieces or as a document. A body that is shorter than its Content-Length is an error.
 * The connection is reused if the body was read completely, and closed otherwise.
 */
import { finished } from 'node:stream/promises';
import type { Dispatcher } from 'undici';
import { assert } from '../../../base/assert.ts';
import { concatBytes, copyInto } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, type ErrorCode, isCopysetError } from '../../../base/errors.ts';
import { give } from '../../../base/memory/block-memory.ts';
import { parseXml, type XmlNode } from './xml.ts';

export type ResponseDependencies = {
  readonly response: Dispatcher.ResponseData;
  readonly transport: { readonly clock: Clock; readonly stallTimeoutMs: number; readonly maxDocumentBytes: number };
  /** Method and path, for error messages. */
  readonly requestName: string;
  /** Converts an error of the connection. */
  readonly failure: (error: unknown) => CopysetError;
  readonly onRelease: () => void;
};

export type ResponseHeaders = Pick<S3Response, 'header' | 'headers'>;

export class S3Response {
  readonly #deps: ResponseDependencies;
  #isReleased = false;
  #stopWaiting: (() => void) | undefined;

  constructor(deps: ResponseDependencies) {
    this.#deps = deps;
    // A reader gets the error later, from the body.
    deps.response.body.on('error', () => this.release());
  }

  get status(): number {
    return this.#deps.response.statusCode;
  }

  get headers(): Dispatcher.ResponseData['headers'] {
    return this.#deps.response.headers;
  }

  header(name: string): string | undefined {
    const value = this.headers[name];
    return Array.isArray(value) ? value.join(',') : value;
  }

  /** Frees the connection unless `chunks` are read in time, because the caller may never come back. */
  expectReader(): void {
    const { transport, requestName, response } = this.#deps;
    const message = `${requestName}: nobody has read the response for ${transport.stallTimeoutMs} ms`;
    const giveUp = () => response.body.destroy(new CopysetError('timeout', message));
    this.#stopWaiting = transport.clock.timer(transport.stallTimeoutMs, giveUp);
  }

  /** Streams the body. Releases the response at the end. A slow reader does not cause a timeout. */
  async *chunks(): AsyncGenerator<Uint8Array, void, undefined> {
    this.#stopWaiting?.();
    try {
      yield* this.#deps.response.body;
    } catch (error) {
      throw this.#deps.failure(error);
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
    const { body } = this.#deps.response;
    let filled = 0;
    const onData = (piece: Uint8Array) => {
      copyInto(target, piece, filled);
      filled += piece.byteLength;
    };
    body.on('data', onData);
    try {
      await finished(body);
      assert(filled === target.byteLength, 'no earlier bytes remain in the buffer');
      return target;
    } catch (error) {
      body.off('data', onData);
      give(target);
      throw this.#deps.failure(error);
    } finally {
      this.release();
    }
  }

  async document<Root extends XmlNode = XmlNode>(parse = parseXml as (bytes: Uint8Array) => Root): Promise<Root> {
    return parse(await this.bytes(this.#deps.transport.maxDocumentBytes));
  }

  async discard(): Promise<void> {
    await this.bytes(this.#deps.transport.maxDocumentBytes);
  }

  /** Releases the connection. Further calls have no effect. */
  release(): void {
    if (this.#isReleased) return;
    this.#isReleased = true;
    this.#stopWaiting?.();
    // This closes the connection only if a part of the body has not arrived yet.
    this.#deps.response.body.destroy();
    this.#deps.onRelease();
  }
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
  // Another conditional write of the key was under way. Only the next attempt learns whether the condition holds.
  ConditionalRequestConflict: { code: 'busy' },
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
  const { requestName, endpoint, bucket, status, s3Code, storeCode, retryAfterMs, region } = refusal;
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
      ...(region !== undefined && { region }),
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

/** A response to HEAD has no code. */
const wrongRegionCodes: readonly unknown[] = [
  undefined,
  'AuthorizationHeaderMalformed',
  'IllegalLocationConstraintException',
];

/**
 * Returns the bucket's region if the request was refused for going to another one. Amazon answers 301 or 307 at the
 * host of another region, and 400 to a signature for another one.
 */
export function redirectOf(error: unknown): string | undefined {
  const { status, s3, region } = isCopysetError(error, 'request.invalid') ? error.details : {};
  const isRedirect = status === 301 || status === 307 || (status === 400 && wrongRegionCodes.includes(s3));
  return isRedirect && typeof region === 'string' && /^[a-z0-9-]{1,63}$/.test(region) ? region : undefined;
}

/** Whether a retry may help. `busy` counts only if the endpoint sent it, not if our own queue is full. */
export function isTransient(error: unknown): error is CopysetError {
  if (isCopysetError(error, 'busy')) return error.details.status !== undefined;
  return isCopysetError(error, 'closed', 'timeout', 'not_serving');
}
