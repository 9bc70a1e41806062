/** Sends requests to the server that served the page, and turns its errors into `ApiError`s. */
import type { WireError } from '../../src/base/errors.ts';

/** `status` is the HTTP status, or 0 if the server did not answer. `hint` says what to do. */
export class ApiError extends Error {
  readonly status: number;
  readonly code: string;
  readonly hint: string | undefined;

  constructor(status: number, code: string, message: string, hint?: string) {
    super(message);
    this.status = status;
    this.code = code;
    this.hint = hint;
  }
}

/** The server has refused an operation that would weaken a guarantee. With `force`, it accepts the `losses`. */
export class NeedsForce extends ApiError {
  /** Each loss is a full sentence. */
  readonly losses: readonly string[];

  constructor(status: number, { code, message }: WireError, losses: readonly string[]) {
    super(status, code, message);
    this.losses = losses;
  }
}

export function isDenied(error: unknown): boolean {
  return error instanceof ApiError && error.status === 403;
}

/** Whether the request or its response was lost on the way, so that another attempt may well succeed. */
export function isLost(error: Error): boolean {
  // A browser throws a TypeError if the connection breaks in the body of a response.
  if (!(error instanceof ApiError)) return error instanceof TypeError;
  return error.code === 'unreachable' || error.code === 'closed';
}

/** Replaces an error of the browser, whose text differs between browsers and helps nobody. Others stay as they are. */
export function inPlainWords(error: Error): Error {
  if (error.name === 'TimeoutError')
    return new ApiError(0, 'timeout', 'The server does not answer in time', 'it may be busy or stopped; try again');
  if (![DOMException, TypeError, SyntaxError, RangeError].some((kind) => error instanceof kind)) return error;
  const hint = 'check your connection to the server, and reload the page';
  return new ApiError(0, 'unknown', 'The browser could not finish this', hint);
}

function unreachable(status: number): ApiError {
  return new ApiError(
    status,
    'unreachable',
    'The server does not answer',
    'check that it runs and that you can reach it',
  );
}

/** The window gets this event when a request finds that the session has ended. */
export const sessionEnded = 'copyset:session-ended';

/** Like `fetch`, but rejects with an `ApiError` if the server does not answer. */
export async function send(url: string, init: RequestInit = {}): Promise<Response> {
  const response = await fetch(url, init).catch((error: unknown) => {
    if (!init.signal?.aborted) throw unreachable(0);
    throw init.signal.reason?.name === 'TimeoutError' ? inPlainWords(init.signal.reason) : error;
  });
  if (response.status === 401) window.dispatchEvent(new Event(sessionEnded));
  return response;
}

/** Posts JSON. Rejects with an `ApiError` unless the request succeeds. */
export async function post(path: string, input: unknown, signal?: AbortSignal): Promise<Response> {
  const headers = { 'content-type': 'application/json' };
  const response = await send(path, { method: 'POST', headers, body: JSON.stringify(input), signal: signal ?? null });
  if (!response.ok) throw await errorOf(response);
  return response;
}

export async function errorOf(response: Response): Promise<ApiError> {
  const { error } = (await response.json().catch(() => ({}))) as { readonly error?: WireError };
  if (error !== undefined) return fromWire(response.status, error);
  // A proxy answers with these if it cannot reach the server.
  if ([502, 503, 504].includes(response.status)) return unreachable(response.status);
  return new ApiError(response.status, 'unknown', `The server answered with status ${response.status}`);
}

export function fromWire(status: number, error: WireError): ApiError {
  const { code, message, details } = error;
  if (Array.isArray(details.losses)) return new NeedsForce(status, error, details.losses);
  return new ApiError(status, code, message, typeof details.hint === 'string' ? details.hint : undefined);
}
