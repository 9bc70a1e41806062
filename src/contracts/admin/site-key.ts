/** The form of a site key, which an operator enters on each node of a site with managed etcd. */

import { isDamagedKey, newCheckedKey } from '../../base/encryption/checked-text.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Random } from '../../base/random.ts';

export const minSiteKeyLength = 32;

export function newSiteKey(random: Random): string {
  return newCheckedKey('site', random);
}

/**
 * Returns the key without surrounding white space. Other tools may generate it, so any word of 32 or more characters is
 * accepted. Throws `request.invalid` if it is shorter, or if it is one of Copyset's and its checksum is wrong.
 */
export function parseSiteKey(text: string, source: string): string {
  const key = text.trim();
  if (isCompleteSiteKey(key)) return key;
  throw new CopysetError(
    'request.invalid',
    `${source} is not a complete site key, which is one word of at least ${minSiteKeyLength} characters`,
  );
}

export function isCompleteSiteKey(key: string): boolean {
  return !isDamagedKey('site', key) && key.length >= minSiteKeyLength && !/[\s\p{Cc}]/u.test(key);
}
