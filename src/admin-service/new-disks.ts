/** Creates volumes on the new, empty disks of this node, in place of the volumes that were at the same paths. */
import type { Finding } from '../admin/contract.ts';
import type { CallOptions } from '../base/async/abort.ts';
import { throwIfBug, toCopysetError } from '../base/errors.ts';
import { disksByNode } from '../cluster/lost-nodes.ts';
import { asLost } from '../maintenance/volume-monitor.ts';
import type { RegisteredVolume } from '../replica/volume-registry.ts';
import { sharesDiskWith } from '../storage/volumes/volumes.ts';
import type { ServiceParts } from './service-parts.ts';
import { register } from './volume-service.ts';

/** `ids` has the former volumes. Returns what the operator should know about each path. It is safe to repeat. */
export async function useNewDisks(parts: ServiceParts, ids: readonly string[], call: CallOptions): Promise<Finding[]> {
  const { registry } = parts.storage;
  const own = () => disksByNode(registry).get(parts.site?.name ?? '') ?? [];
  const findings: Finding[] = [];
  for (const old of own().filter(({ entry }) => ids.includes(entry.id))) {
    const { path } = old.entry;
    if (own().some(({ entry }) => entry.path === path && registry.isAvailable(entry.id))) continue;
    const problem = await replaceDisk(parts, old, call);
    if (problem !== undefined) findings.push({ where: path, problem });
  }
  return findings;
}

async function replaceDisk(parts: ServiceParts, old: RegisteredVolume, call: CallOptions): Promise<string | undefined> {
  const { id, path, state } = old.entry;
  const added = await parts.adopt({ path, replaces: id }, call).catch((error: unknown) => {
    throwIfBug(error);
    return toCopysetError(error).message;
  });
  if (typeof added === 'string') return `gets no new volume. ${added}`;
  const replaced = state === 'lost' || state === 'retired' ? old.entry : asLost(old.entry);
  await register(parts, { ...added, replaced }, call);
  const other = await sharesDiskWith(path, { others: [], clock: parts.storage.repair.clock });
  return other && 'is on the root file system. If its disk is not mounted, move it with `copyset volume replace`.';
}
