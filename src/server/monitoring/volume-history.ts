import type { Metrics } from '../../base/observe/metrics/metrics.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';

export type Sighting = { readonly id: VolumeId; readonly state: 'up' | 'down' | 'lost' };

type Observation = { readonly state: Sighting['state']; readonly atMs: number };

/** Counts how often and how long volumes were offline, since the start of the process. */
export class VolumeHistory {
  #past = new Map<VolumeId, Observation>();
  readonly #counters;

  constructor(metrics: Metrics) {
    this.#counters = {
      observed: metrics.counter('copyset_volume_observed_seconds_total', 'Seconds for which the volume was observed.'),
      down: metrics.counter('copyset_volume_down_seconds_total', 'Seconds for which the volume was seen offline.'),
      failures: metrics.counter('copyset_volume_failures_total', 'Number of times that the volume went offline.'),
      losses: metrics.counter(
        'copyset_volume_losses_total',
        'Number of times that the volume was marked as lost or retired automatically.',
      ),
    };
  }

  /** Records the state of each volume at the monotonic time `atMs`. Time after a volume's loss is not counted. */
  see(sightings: readonly Sighting[], atMs: number): void {
    for (const { id, state } of sightings) {
      const past = this.#past.get(id);
      if (past !== undefined) this.#count(id, past, { state, atMs });
    }
    // A volume in a storage engine may have gone to another node, which then counts its time.
    this.#past = new Map(sightings.map(({ id, state }) => [id, { state, atMs }]));
  }

  /**
   * Counts the interval between two observations. Zeros are added too, so that every volume has all metrics from its
   * second observation on.
   */
  #count(volume: VolumeId, past: Observation, now: Observation): void {
    const { observed, down, failures, losses } = this.#counters;
    const seconds = past.state === 'lost' ? 0 : (now.atMs - past.atMs) / 1000;
    observed.add(seconds, { volume });
    down.add(past.state === 'down' ? seconds : 0, { volume });
    failures.add(past.state === 'up' && now.state === 'down' ? 1 : 0, { volume });
    losses.add(past.state !== 'lost' && now.state === 'lost' ? 1 : 0, { volume });
  }
}
