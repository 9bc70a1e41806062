/** Finds the keys that are worth as much as the root key. */

import { parseKeyPolicy } from '../../contracts/policy/policy.ts';
import { isRefused } from '../catalog/access-keys.ts';
import type { AccessKeyRecord } from '../catalog/records/access-key.ts';

/**
 * Returns the enabled keys and roles that may be full administrators, who can obtain the root key with an invitation or
 * a backup. Conditions and denials are ignored, because they may not apply to some request.
 */
export function adminKeysOf(keys: readonly AccessKeyRecord[]): AccessKeyRecord[] {
  const mayInvite = ({ policy }: AccessKeyRecord) =>
    parseKeyPolicy(policy, { isStored: true }).statements.some(
      ({ effect, actions }) => effect === 'Allow' && actions.has('admin:inviteSite'),
    );
  return keys.filter((key) => !isRefused(key) && mayInvite(key));
}
