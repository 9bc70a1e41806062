/** Reports and takes the volumes that were used with another catalog. See startup/volumes/volume-claims.ts. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { deadline } from '../../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import type { WithheldVolume } from '../../../contracts/admin/old-catalog.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { acceptClaims, readWithheld } from '../../catalog/volume-claims.ts';
import { maxOpeningMs } from '../../maintenance/adopt.ts';
import { stateOnReturn } from '../../maintenance/volume-monitor.ts';
import type { Storage } from '../../startup/storage.ts';
import { volumeAnswerTimeoutMs } from '../../startup/volumes/volumes.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';

const pollMs = 200;

/** The withheld volumes that the store wants to use. It can do without those that an operator has given up. */
export async function withheldVolumes(storage: Storage, call: CallOptions): Promise<WithheldVolume[]> {
  const isWanted = (id: VolumeId) => {
    const entry = storage.registry.get(id)?.entry;
    return entry !== undefined && (isInUse(storage, id) || stateOnReturn(entry) !== undefined);
  };
  const records = await readWithheld(storage.repair.kv, call);
  return records.flatMap(({ volume, atMs }) => (isWanted(volume) ? { volume, usedAtMs: atMs } : []));
}

export function withheldProblem({ volume, usedAtMs }: WithheldVolume): Issue {
  const time = new Date(usedAtMs).toISOString().replace(/\.\d+/, '');
  return issue(
    'volume.withheld',
    { volume },
    (offer) =>
      `Volume ${volume} is not opened, because a site used it until ${time} with a catalog that this one is not a ` +
      'current copy of. If that site or its catalog still exists, stop this store: it could destroy their data. ' +
      `Only if they are gone for good, run ${offer('copyset catalog take-volumes --other-site-is-gone')}.`,
  );
}

export async function refuseWithheld(storage: Storage, call: CallOptions): Promise<void> {
  const [first] = await withheldVolumes(storage, call);
  if (first !== undefined) throw new CopysetError('precondition_failed', withheldProblem(first).message);
}

/** Implements the operation of the same name. It also covers a volume that `volume add` has just refused. */
export async function takeVolumes(
  deps: ServiceDependencies,
  { otherSiteIsGone }: { readonly otherSiteIsGone?: boolean },
  call: CallOptions,
): Promise<{ readonly volumes: readonly WithheldVolume[] }> {
  const { kv } = deps.storage.repair;
  const records = await readWithheld(kv, call);
  if (otherSiteIsGone === true) {
    await acceptClaims(kv, call);
    for (const { volume } of records) await waitUntilOpen(deps, volume, call);
  }
  return { volumes: records.map(({ volume, atMs }) => ({ volume, usedAtMs: atMs })) };
}

async function waitUntilOpen(
  { storage, directory }: ServiceDependencies,
  id: VolumeId,
  call: CallOptions,
): Promise<void> {
  const path = storage.registry.get(id)?.entry.path;
  const found = path && (await directory.identifyVolume(path, volumeAnswerTimeoutMs(path)).catch(throwIfBug));
  // The store opens a volume by itself only at the URL that the catalog has.
  if (!found) return;
  const { clock, kv } = storage.repair;
  using limit = deadline(clock, maxOpeningMs, `opening volume ${id}`, call);
  while (isInUse(storage, id) && !storage.registry.isAvailable(id)) {
    if ((await readWithheld(kv, limit)).some(({ volume }) => volume === id))
      throw new CopysetError(
        'conflict',
        `The other site has used volume ${id} again. If it still runs, stop this store.`,
      );
    await clock.sleep(pollMs, limit);
  }
}

function isInUse({ registry }: Storage, id: VolumeId): boolean {
  const state = registry.get(id)?.entry.state;
  return state === 'active' || state === 'draining';
}
