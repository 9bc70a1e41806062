/** Recognizes the requests that the policy of an access key forbids. */
import { isCopysetError } from '../../base/errors.ts';

/**
 * Whether the access key is valid but its policy forbids this request. Other requests may still be allowed. A response
 * to HEAD has no error code, so an invalid key also counts as denied until a later request reveals the problem.
 */
export function isDenied(error: unknown): boolean {
  return isCopysetError(error, 'access.denied') && (error.details.s3 ?? 'AccessDenied') === 'AccessDenied';
}

/** Handles the error of an optional request. Returns undefined if the request was denied, and rethrows other errors. */
export function unlessDenied(error: unknown): undefined {
  if (!isDenied(error)) throw error;
  return undefined;
}
