/** Reports and accepts a catalog that was restored from an old copy. See maintenance/catalog-history.ts. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import { withIssues } from '../../../contracts/admin/causes.ts';
import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import { issue } from '../../../contracts/admin/issues.ts';
import type { OldCatalogService } from '../../../contracts/admin/old-catalog.ts';
import { raiseTokens } from '../../catalog/app-locks.ts';
import { readNewestMark } from '../../catalog/history.ts';
import { enqueueLost } from '../../maintenance/missing-copies.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import { refuseWithheld, takeVolumes } from '../volumes/withheld-volumes.ts';
import { atBestDegraded } from './safety.ts';

export function oldCatalogService(deps: ServiceDependencies): OldCatalogService {
  const { storage, history, wakeRepair } = deps;
  return {
    takeVolumes: (input, options = {}) => takeVolumes(deps, input, options),
    acceptOldCatalog: async (_, options = {}) => {
      await refuseWithheld(storage, options);
      if ((await history.check(options)).length === 0) return { wasOld: false };
      // The repair queue keeps the lost objects in `status` once the catalog no longer counts as old.
      await enqueueLost(storage, options);
      await raiseTokens(storage.context.kv, { jump: 'oldCatalog', wallMs: systemClock.wallMs() }, options);
      await history.accept(options);
      wakeRepair();
      if (history.isOld) throw new CopysetError('conflict', 'A volume with later changes has appeared. Try again.');
      return { wasOld: true };
    },
  };
}

/** Returns the status that `readStatus` reads, with an old catalog as a problem. */
export async function withOldCatalog(
  deps: ServiceDependencies,
  readStatus: () => Promise<StoreStatus>,
  options: CallOptions,
): Promise<StoreStatus> {
  const { storage, history } = deps;
  // The check comes first, because the search for lost objects depends on it. It fails if the catalog is read-only.
  await history.check(options).catch(throwIfBug);
  const { missing } = history;
  const status = await readStatus();
  if (missing.length === 0) return status;
  const reachesMs = (await readNewestMark(storage.repair.kv, options))?.atMs;
  const missingMs = Math.max(...missing.map(({ atMs }) => atMs));
  // Accepting the catalog is no remedy yet, and would be the wrong advice for a copy whose original still exists.
  if (status.issues.some(({ code }) => code === 'volume.withheld'))
    return { ...status, oldCatalog: { reachesMs, missingMs } };
  const time = (ms: number) => new Date(ms).toISOString().replace(/\.\d+/, '');
  const since = reachesMs === undefined ? '' : ` from about ${time(reachesMs)}`;
  // After a recovery, the volumes that remain may know of nothing later than the catalog does.
  const isGapKnown = reachesMs === undefined || time(missingMs) > time(reachesMs);
  const gap = isGapKnown ? `but the store was in use until ${time(missingMs)}` : 'and may lack later changes';
  const problem = issue(
    'catalog.old',
    {},
    (offer) =>
      `The catalog is an old copy${since}, ${gap}. No blocks are deleted ` +
      'until you decide. Either start the store on the current catalog, which lacks what clients write now, or ' +
      `give up the later changes with ${offer('copyset catalog accept-old --yes')}. Without --yes, that command only ` +
      'shows what is lost.',
  );
  return {
    ...withIssues(status, [problem, ...status.issues]),
    oldCatalog: { reachesMs, missingMs },
    safety: atBestDegraded(status.safety),
    summary: isGapKnown
      ? 'The catalog is older than the volumes: recent changes are missing, and no blocks are deleted.'
      : 'The catalog was recovered or restored. No blocks are deleted until you accept it.',
  };
}
