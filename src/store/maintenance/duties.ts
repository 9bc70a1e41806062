/** Which part of the maintenance this process does. A store on one machine does all of it; nodes divide it up. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';

export type Duties = {
  /** The name of this node. Undefined for a store on one machine. */
  readonly node?: string | undefined;
  /** Whether this process runs the jobs that a site needs only once. They are safe to run twice. */
  isCoordinator(): boolean;
  /** Of `count` slices, the numbers of those whose garbage this process collects. The coordinator has the first. */
  ownSlices(count: number): readonly number[];
  /** Whether this process decides when the volume counts as lost. */
  judges(id: VolumeId): boolean;
  /** Whether this process restores the copies that the volume lacks. */
  fills(id: VolumeId): boolean;
  /** Whether this process should try to open the volume now. */
  mayOpen(entry: VolumeEntry): boolean;
  /** Tells the other nodes that this one has just checked its volumes. Undefined without other nodes. */
  readonly noteChecks?: (() => void) | undefined;
  /** Resolves when the writes that other nodes are running now can no longer commit. Undefined without other nodes. */
  readonly waitForOtherWriters?: ((options: CallOptions) => Promise<void>) | undefined;
};

export const allDuties: Duties = {
  isCoordinator: () => true,
  ownSlices: (count) => Array.from({ length: count }, (_, index) => index),
  judges: () => true,
  fills: () => true,
  mayOpen: () => true,
};
