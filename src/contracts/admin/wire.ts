/**
 * The format of admin responses. A single value is sent as a JSON body with status 200. A stream consists of JSON lines
 * and ends with `end` or `error`; a stream that has neither was interrupted. Any other status has the body `{"error":
 * ...}`.
 */
import { toCopysetError, type WireError } from '../../base/errors.ts';

export type Line = { readonly value: unknown } | { readonly end: true } | { readonly error: WireError };

export const socketName = 'admin.sock';
export const pathPrefix = '/v1/';
export const openApiPath = '/openapi.json';
export const maxInputBytes = 64 * 1024;

export function statusOf(error: unknown): number {
  const { code, kind, details } = toCopysetError(error);
  if (code === 'access.denied') return details.what === 'session' ? 401 : 403;
  if (code === 'busy' && details.what === 'sign_in') return 429;
  if (code === 'not_found') return 404;
  if (code === 'request.too_large') return 413;
  return { request: 400, retry: 503, wait: 503, repair: 500, bug: 500 }[kind];
}

/** Whether a host name or address is this machine. Only then may calls travel without TLS. */
export function isLoopback(host: string): boolean {
  return host === 'localhost' || /^127(\.\d{1,3}){3}$/.test(host) || /^(::1|\[::1\])$/.test(host);
}
