/** The paths of the admin API, and the lines of its responses. */
import { toCopysetError, type WireError } from '../../base/errors.ts';

export type Line = { readonly value: unknown } | { readonly end: true } | { readonly error: WireError };

export const socketName = 'admin.sock';
export const pathPrefix = '/v1/';
export const openApiPath = '/openapi.json';
/** On the Unix socket, the answer to OPTIONS names the server's S3 endpoint in this header. */
export const endpointHeader = 'x-copyset-endpoint';
export const maxInputBytes = 64 * 1024;

export function statusOf(error: unknown): number {
  const { code, kind, details } = toCopysetError(error);
  if (code === 'access.denied') return details.what === 'session' ? 401 : 403;
  if (code === 'busy' && details.what === 'sign_in') return 429;
  if (code === 'not_found') return 404;
  if (code === 'request.too_large') return 413;
  return { request: 400, retry: 503, wait: 503, repair: 500, bug: 500 }[kind];
}
