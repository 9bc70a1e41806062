/** Adds the fencing token of a lock to the writes that Copyset can fence. See docs/locks.md. */
import { CopysetError } from '../../../base/errors.ts';
import type { HeaderPair } from '../sigv4/sign.ts';
import { findText, type XmlNode } from './xml.ts';

const fenceHeader = 'x-amz-meta-copyset-lock';

/** Requests with other parameters change tags or settings. The store refuses a token on those. */
const fencedParameters: readonly string[] = ['delete', 'partNumber', 'uploadId', 'uploads', 'versionId'];

type Request = { readonly method: string; readonly key?: string; readonly query?: object };

export function fenceHeaders({ method, key, query = {} }: Request, fence: string | undefined): HeaderPair[] {
  if (fence === undefined || method === 'GET' || method === 'HEAD') return [];
  const isOnObjects = key !== undefined || 'delete' in query;
  return isOnObjects && Object.keys(query).every((name) => fencedParameters.includes(name))
    ? [[fenceHeader, fence]]
    : [];
}

/**
 * Returns an error if the store has refused the token. Its code is `conflict`, because callers take
 * `precondition_failed` to mean that the object has changed.
 */
export function lostLockError(document: XmlNode | undefined): CopysetError | undefined {
  if (document === undefined || findText(document, 'Condition') !== fenceHeader) return undefined;
  const hint = 'take the lock again; to write without the lock of `copyset lock`, unset COPYSET_LOCKS';
  return new CopysetError('conflict', findText(document, 'Message') ?? 'The lock is no longer held', {
    details: { what: 'lock', hint },
  });
}
