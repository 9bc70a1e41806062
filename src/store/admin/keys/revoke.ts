/** Takes access away in a whole group of sites. These functions serve keys and roles alike. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { nameSites, throwIfUnconfirmed } from '../../../contracts/admin/unconfirmed-sites.ts';
import { type AccessKeyRecord, findWithDescendants, removeAccessKey } from '../../catalog/access-keys.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';

type Dependencies = Pick<ServiceDependencies, 'group'>;

/** Resolves with the name of the group's home if that is another site. */
export async function findOtherHome({ group }: Dependencies, options: CallOptions): Promise<string | undefined> {
  const status = await group.status(options);
  return status?.self === status?.home ? undefined : status?.home;
}

/** At the group's home, rejects with `site.unreachable` if its partner in a protected pair may have replaced it. */
export async function requireCurrentKeys(deps: Dependencies, options: CallOptions): Promise<void> {
  if ((await findOtherHome(deps, options)) === undefined) await deps.group.confirmKeys(options);
}

/** Rejects with `site.unreachable` unless all sites have this site's last change of the key within ten seconds. */
export async function requireConfirmed(
  { group }: Dependencies,
  accessKeyId: string,
  options: CallOptions,
): Promise<void> {
  throwIfUnconfirmed(await group.findUnconfirmed(accessKeyId, options), accessKeyId, "at the group's home");
}

/**
 * Removes the key and the keys under it, and resolves with them, starting with the given key. If it was removed before,
 * the result is empty at the group's home, and other sites reject with `not_found`. Rejects like `requireConfirmed`.
 */
export async function removeEverywhere(deps: Dependencies, accessKeyId: string, options: CallOptions) {
  const removed = await removeHere(deps, accessKeyId, options).catch(async (error: unknown) => {
    if (!isCopysetError(error, 'not_found')) throw error;
    if (await deps.group.hasChanged(accessKeyId, options)) return [];
    // The home may have a key that this site has never seen.
    await requireCurrentKeys(deps, options);
    if ((await findOtherHome(deps, options)) === undefined) throw error;
    const sites = await deps.group.findUnconfirmed(accessKeyId, options);
    if (sites.length > 0) {
      const message = `This site lacks ${accessKeyId}, and cannot tell whether ${nameSites(sites)} may honor it`;
      const hint = "check the id, and repeat the command at the group's home, or when that answers";
      throw new CopysetError('site.unreachable', message, { details: { unconfirmedSites: sites.join(' '), hint } });
    }
    return removeHere(deps, accessKeyId, options);
  });
  await requireConfirmed(deps, accessKeyId, options);
  return removed;
}

async function removeHere(deps: Dependencies, id: string, options: CallOptions): Promise<readonly AccessKeyRecord[]> {
  const { keyCatalog } = deps.group;
  if ((await findOtherHome(deps, options)) === undefined) return removeAccessKey(keyCatalog, id, options);
  const keys = await findWithDescendants(keyCatalog, id, options);
  await deps.group.revokeHere({ accessKeyId: id, isRemoval: true }, options);
  return keys;
}
