/**
 * The gauges of checkpoint rules. They come from the catalog, so all nodes of a bucket's home report the same values.
 */
import type { StatusGauge } from '../../api/admin/status-gauge.ts';

export function defineCheckpoints(gauge: StatusGauge): void {
  gauge(
    'copyset_checkpoint_troubled_runs',
    'Runs whose checkpoints conflict, pile up, or cannot be judged or deleted.',
    ({ checkpoints = [] }) =>
      checkpoints.map(({ bucket, troubledRuns }) => ({ value: troubledRuns, labels: { bucket } })),
  );
}
