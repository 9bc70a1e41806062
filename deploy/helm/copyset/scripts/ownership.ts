/** Tells the keys and roles of this release from all others, and disables those that have left the values. */
import type { AccessKeyStatus } from '../../../../src/contracts/admin/contract.ts';
import { changeAccess } from './change-access.ts';
import type { release as current, Pod } from './release.ts';

type Release = Pick<typeof current, 'name' | 'namespace'> & Readonly<Record<'keys' | 'roles', object>>;
type Holder = Pick<AccessKeyStatus, 'name' | 'policy' | 'state'> & { readonly accessKeyId?: string };
export type Owner = Awaited<ReturnType<typeof readOwner>>;

/**
 * The `Id` of a policy names its release. The sites of a group share their keys, and their releases often have the same
 * name, so there it names the site too.
 */
export async function readOwner(pod: Pick<Pod, 'status'>, { namespace, name }: Release) {
  const { group } = await pod.status();
  const ofRelease = `helm:${namespace}/${name}`;
  const id = group === undefined ? ofRelease : `${ofRelease}@${group.self}`;
  return {
    /** Only the group's home can change a policy, so the other sites leave its `Id` as it is. */
    idFor: (holder?: Holder) => (holder && group?.self !== group?.home ? idOf(holder) : undefined) ?? id,
    owns: (holder: Holder) => idOf(holder) === id,
    /** This includes what the release has made before its site joined or left a group. */
    mayOwn: (holder: Holder) =>
      group === undefined ? idOf(holder)?.split('@')[0] === id : [id, ofRelease].includes(idOf(holder) ?? ''),
  };
}

function idOf({ policy }: Holder): string | undefined {
  return (JSON.parse(policy) as { Id?: string }).Id;
}

/** Returns what has failed. A site that does not confirm one change must not hold up the others. */
export async function disableRemoved(pod: Pick<Pod, 'copyset' | 'change'>, owner: Owner, release: Release) {
  const failures: { readonly value: string; readonly error: unknown }[] = [];
  for (const [kind, wanted] of Object.entries({ key: release.keys, role: release.roles })) {
    for (const holder of (await pod.copyset<Holder>(kind, 'ls')).filter(owner.mayOwn)) {
      const { name, accessKeyId: id = name, state } = holder;
      if (Object.hasOwn(wanted, name)) continue;
      const isActive = state !== 'disabled';
      if (owner.owns(holder)) {
        const blame = (error: unknown) => failures.push({ value: `${kind}s.${name}`, error });
        await changeAccess(pod, isActive, [kind, 'set', id, '--disable']).catch(blame);
      } else if (isActive) {
        console.log(`The ${kind} ${name} may be that of another site, and stays. To end it: copyset ${kind} rm ${id}`);
      }
    }
  }
  return failures;
}
