/** How a placement class divides its partitions among volumes. */
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { kindOf, type VolumeEntry } from '../../catalog/records/volume-entry.ts';
import type { ClassLayout } from '../../layout/layout.ts';
import { codedPlanningInput, planningInput } from '../../layout/planning-input.ts';
import { takesFragments } from './code-fit.ts';

/**
 * Returns the number of partitions that each volume would store if the class were planned with these active volumes.
 */
export function sharesOf(layout: ClassLayout, active: readonly VolumeEntry[]): Map<VolumeId, number> {
  const { copies, coded } = layout;
  const given = active
    .filter((entry) => coded === undefined || takesFragments(entry, coded.kind))
    .map((entry) => ({ ...entry, kind: kindOf(entry) }));
  const { volumes, shares } = (coded === undefined ? planningInput : codedPlanningInput)(copies, given, layout);
  return new Map(volumes.map(({ id }, at) => [id, shares[at] ?? 0]));
}
