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

/** The window gets this event when a request finds that the session has ended. */
export const sessionEnded = 'copyset:session-ended';

/** Like `fetch`, but rejects with an `ApiError` if the server does not answer. */
export async function send(url: string, init: RequestInit = {}): Promise<Response> {
  const response = await fetch(url, init).catch((error: unknown) => {
    if (init.signal?.aborted && init.signal.reason?.name !== 'TimeoutError') throw error;
    throw new ApiError(0, 'unreachable', 'The server does not answer', 'check that it runs and that you can reach it');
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
  return error === undefined
    ? new ApiError(response.status, 'unknown', `The server answered with status ${response.status}`)
    : fromWire(response.status, error);
}

export function fromWire(status: number, error: WireError): ApiError {
  const { code, message, details } = error;
  if (Array.isArray(details.losses)) return new NeedsForce(status, error, details.losses);
  return new ApiError(status, code, message, typeof details.hint === 'string' ? details.hint : undefined);
}
