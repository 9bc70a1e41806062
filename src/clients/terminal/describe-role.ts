/** The members of a role in words. */
import type { RoleStatus } from '../../contracts/admin/role-service.ts';

/** Says who may assume a role, for the command line and the console. */
export function describeMembers({ groups, subjects, accessKeys }: RoleStatus): string {
  const all = [...groups.map((name) => `group ${name}`), ...subjects, ...accessKeys.map((id) => `key ${id}`)];
  return all.length === 0 ? 'the root key only' : all.join(', ');
}
