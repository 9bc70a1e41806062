/** Creates volumes on the new, empty disks of this node, in place of the volumes that were at the same paths. */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import type { Finding } from '../../clients/admin/contract.ts';
import { disksByNode } from '../../store/cluster/lost-nodes.ts';
import type { NewDisks } from '../../store/cluster/node-calls.ts';
import { isDiskUnmounted } from '../../store/maintenance/adopt.ts';
import { asLost } from '../../store/maintenance/volume-monitor.ts';
import type { RegisteredVolume } from '../../store/replica/volume-registry.ts';
import { sharesDiskWith } from '../../store/startup/volumes/volumes.ts';
import type { ServiceParts } from './service-parts.ts';
import { register } from './volume-service.ts';

/**
 * Returns what the operator should know about each path. Without `force`, it rejects and changes nothing if a disk
 * seems not to be mounted. It is safe to repeat.
 */
export async function useNewDisks(
  parts: ServiceParts,
  { former, force }: NewDisks,
  call: CallOptions,
): Promise<Finding[]> {
  const { storage, directory } = parts;
  const node = parts.cluster?.name ?? '';
  const own = () => disksByNode(storage.registry).get(node) ?? [];
  const isInUse = (path: string) =>
    own().some(({ entry }) => entry.path === path && storage.registry.isAvailable(entry.id));
  const missing = own().filter(({ entry }) => former.includes(entry.id));
  for (const { path } of missing.map(({ entry }) => entry)) {
    if (force || isInUse(path) || !(await isDiskUnmounted({ storage, directory, node }, path))) continue;
    throw new CopysetError(
      'precondition_failed',
      `${path} on node ${node} is on the system disk, so its own disk is probably not mounted. Mount the old or the ` +
        'new disk there. To give up the volume that was there anyway, add --force.',
    );
  }
  const findings: Finding[] = [];
  for (const old of missing) {
    const { path } = old.entry;
    const problem = isInUse(path) ? undefined : await replaceDisk(parts, old, force, call);
    if (problem !== undefined) findings.push({ where: path, problem });
  }
  return findings;
}

async function replaceDisk(
  parts: ServiceParts,
  old: RegisteredVolume,
  force: boolean,
  call: CallOptions,
): Promise<string | undefined> {
  const { id, path, state } = old.entry;
  const added = await parts.adopt({ path, replaces: id, force }, call).catch((error: unknown) => {
    throwIfBug(error);
    return toCopysetError(error).message;
  });
  if (typeof added === 'string') return `gets no new volume. ${added}`;
  const replaced = state === 'lost' || state === 'retired' ? old.entry : asLost(old.entry);
  await register(parts, { ...added, replaced }, call);
  const other = await sharesDiskWith(path, { others: [], clock: parts.storage.repair.clock });
  return other && 'is on the root file system. If its disk is not mounted, move it with `copyset volume replace`.';
}
