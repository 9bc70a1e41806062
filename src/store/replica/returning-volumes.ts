/** Finds the volumes that should join a running listing, because they are new, were reopened or are online again. */
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { Volume } from '../volume/volume.ts';
import type { VolumeRegistry } from './volume-registry.ts';

/** A volume that keeps coming back can cost a timeout each time. */
const maxJoins = 3;

type Seen = { readonly volume: Volume; readonly returns: number | undefined; readonly joins: number };

export class ReturningVolumes {
  readonly #registry: VolumeRegistry;
  readonly #seen = new Map<VolumeId, Seen>();

  constructor(registry: VolumeRegistry, listed: readonly Volume[]) {
    this.#registry = registry;
    for (const volume of listed)
      this.#seen.set(volume.id, { volume, returns: registry.get(volume.id)?.returns, joins: 0 });
  }

  /** Yields the volumes that have come back since the last call. */
  *take(): Generator<Volume> {
    for (const volume of this.#registry.answering()) {
      const seen = this.#seen.get(volume.id);
      const returns = this.#registry.get(volume.id)?.returns;
      if (seen?.volume === volume && seen.returns === returns) continue;
      const joins = (seen?.joins ?? 0) + 1;
      this.#seen.set(volume.id, { volume, returns, joins });
      if (joins <= maxJoins) yield volume;
    }
  }
}
