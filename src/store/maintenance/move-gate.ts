/** Decides when the move of a bucket must wait: for a volume that is offline or missing, or for space. */
import type { CallOptions } from '../../base/async/abort.ts';
import { memoize } from '../../base/collections/memoize.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { kindOf } from '../catalog/records/volume-entry.ts';
import type { ClassLayout } from '../layout/layout.ts';
import { nameOfVolume } from '../replica/volume-names.ts';
import type { VolumeRegistry } from '../replica/volume-registry.ts';
import type { Storage } from '../startup/storage.ts';

const volumesOf = memoize((layout: ClassLayout) => [...new Set(layout.copysets.flat())]);
const withHoles = memoize(({ copysets, copies }: ClassLayout) => copysets.filter(({ length }) => length < copies));

/** Returns a term of the layout's rule for which there are too few volumes, so that others stand in for them. */
export function unmetTerm(registry: VolumeRegistry, { rule = [] }: Pick<ClassLayout, 'rule'>) {
  const count = (kind: string) =>
    registry.all().filter(({ entry }) => entry.state === 'active' && kindOf(entry) === kind).length;
  return rule.find(({ kind, copies }) => count(kind) < copies);
}

/**
 * Describes what a move into the class must wait for. Resolves with undefined if the move may go on. `full` has the
 * volumes that have refused one of its blocks.
 */
export async function whyMoveMustWait(
  { layouts, registry, spaceGuard }: Storage['repair'],
  classId: number,
  full: ReadonlySet<VolumeId>,
  options: CallOptions = {},
): Promise<string | undefined> {
  const layout = await layouts.current(classId, options);
  const offline = volumesOf(layout).find((id) => !registry.isAvailable(id));
  if (offline !== undefined) return `volume ${nameOfVolume(registry, offline)}, which is offline`;
  if (withHoles(layout).length > 0) return `another volume, because each block needs ${layout.copies}`;
  const unmet = unmetTerm(registry, layout);
  if (unmet !== undefined) return `another volume of the kind ${unmet.kind}`;
  const needed = [...full].filter((id) => volumesOf(layout).includes(id));
  using claim = await spaceGuard.claim(needed, { bytes: 0, isRepair: false }, options);
  const [refused] = claim.refused;
  return refused && `space on volume ${nameOfVolume(registry, refused)}`;
}
