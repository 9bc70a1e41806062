/** All drills. */
import type { Drill } from './drill.ts';
import { faultDrills } from './faults.ts';

export function allDrills(): Drill[] {
  return [...faultDrills()];
}
