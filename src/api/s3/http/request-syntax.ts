/** Checks how a request is framed, and reads its target. */
import { isHeaderName, isHeaderValue } from '../../../base/header-syntax.ts';
import { s3Error } from '../errors.ts';
import type { HeaderFields, RequestHead } from '../request.ts';

/** Rejects unknown transfer encodings, because the encoded bytes would be stored as data. */
export function checkFraming(headers: HeaderFields): void {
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
export function checkForwardedHead({ method, target, headers }: RequestHead): void {
  const isValid = (name: string) => isHeaderName(name) && headers.all(name).every(isHeaderValue);
  if (!isHeaderName(method) || !/^[!-~\x80-\xff]+$/.test(target) || !headers.names.every(isValid))
    throw s3Error('InvalidRequest', 'The forwarded request contains characters that HTTP does not allow');
}

/**
 * Reduces an absolute URL to its path and query. Clients that use a proxy send such a URL as the request target, and
 * servers must accept it (RFC 9112, section 3.2.2). The host can be dropped, because the Host header repeats it.
 */
export function originForm(target: string): string {
  const [, rest] = /^https?:\/\/[^/?]*(.*)$/i.exec(target) ?? [];
  if (rest === undefined) return target;
  return rest.startsWith('/') ? rest : `/${rest}`;
}
