/** What keys and roles have in common. */
import type { AccessKeyStatus } from '../../../src/contracts/admin/contract.ts';
import type { RoleStatus } from '../../../src/contracts/admin/role-service.ts';
import { callAdmin } from '../../api/admin.ts';
import { useUnchangedCheck } from '../../api/unchanged.ts';

export type Holder = AccessKeyStatus | RoleStatus;

export function isKey(holder: Holder): holder is AccessKeyStatus {
  return 'accessKeyId' in holder;
}

/** Like `useUnchangedCheck`, for the fields that a dialog replaces. `shown` is undefined for a new key or role. */
export function useUnchangedFields<Shown extends Holder>(
  shown: Shown | undefined,
  fields: readonly (keyof Shown)[],
): () => Promise<void> {
  const pick = (holder: Shown | undefined) => holder && fields.map((field) => holder[field]);
  return useUnchangedCheck(pick(shown), async () => pick(shown && ((await loadAgain(shown)) as Shown | undefined)));
}

async function loadAgain(holder: Holder): Promise<Holder | undefined> {
  return isKey(holder)
    ? (await callAdmin('listKeys', {})).find(({ accessKeyId }) => accessKeyId === holder.accessKeyId)
    : (await callAdmin('listRoles', {})).find(({ name }) => name === holder.name);
}
