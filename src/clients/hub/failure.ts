/**
 * The errors of a hub. `details.hub` holds the Hub's own name for a refusal, such as `RepoNotFound`. Every other
 * failure has the code `hub.unreachable`, and may pass.
 */
import { CopysetError, isCopysetError } from '../../base/errors.ts';

export type Refusal = 'RepoNotFound' | 'RevisionNotFound' | 'EntryNotFound' | 'GatedRepo';

export type ResponseHeaders = Readonly<Record<string, string | string[] | undefined>>;

/** `missing` is what a status of 404 means if the response does not say. `what` names the subject of the request. */
export type Subject = { readonly what: string; readonly missing: Refusal };

const refusals: Readonly<Record<Refusal, string>> = {
  RepoNotFound: 'the repository does not exist, or is private and needs a token that may read it',
  RevisionNotFound: 'the revision does not exist',
  EntryNotFound: 'the file does not exist',
  GatedRepo: 'the repository is gated, and needs the token of a user who has accepted its terms',
};

export function refusal(name: Refusal, what: string): CopysetError {
  const code = name === 'GatedRepo' ? 'access.denied' : 'not_found';
  return new CopysetError(code, `Cannot read ${what}: ${refusals[name]}`, { details: { hub: name } });
}

/** Returns the name of the refusal, or undefined if the error is something else. */
export function refusalOf(error: unknown): Refusal | undefined {
  const name = isCopysetError(error) ? error.details.hub : undefined;
  return typeof name === 'string' && Object.hasOwn(refusals, name) ? (name as Refusal) : undefined;
}

export function unreachable(what: string, reason: string, details: CopysetError['details'] = {}): CopysetError {
  return new CopysetError('hub.unreachable', `Cannot read ${what}: ${reason}`, { details });
}

/** Whether another attempt may succeed. */
export function isTransient(error: unknown): error is CopysetError {
  return isCopysetError(error, 'hub.unreachable') && error.details.isFinal !== true;
}

export function headerOf(headers: ResponseHeaders, name: string): string {
  return [headers[name] ?? []].flat().join(', ');
}

/** Interprets a response as `hf_raise_for_status` of huggingface_hub does. */
export function failureOf(status: number, headers: ResponseHeaders, { what, missing }: Subject): CopysetError {
  const code = headerOf(headers, 'x-error-code');
  if (status < 500 && Object.hasOwn(refusals, code)) return refusal(code as Refusal, what);
  if (code === 'InvalidToken' || headerOf(headers, 'x-error-message').startsWith('Invalid credentials'))
    return unreachable(what, 'the hub does not accept the token', { status, isFinal: true });
  if (status === 404) return refusal(missing, what);
  // The Hub answers with status 401 if an anonymous client asks for a repository that does not exist.
  if (status === 401 || status === 403) return refusal('RepoNotFound', what);
  // huggingface.co names the seconds until its limit ends in the header `RateLimit`.
  const limit = status === 429 ? /\bt=(\d+)/.exec(headerOf(headers, 'ratelimit'))?.[1] : undefined;
  const retryAfterMs = 1000 * (Number(headerOf(headers, 'retry-after')) || Number(limit) || 0);
  const isFinal = status < 500 && status !== 408 && status !== 429;
  return unreachable(what, `the hub answers with status ${status}`, { status, retryAfterMs, isFinal });
}
