/** The metric of lifecycle passes. It comes from the catalog, so all nodes report the same values. */
import type { StatusGauge } from '../../api/admin/status-gauge.ts';

export function defineLifecycle(gauge: StatusGauge): void {
  gauge('copyset_lifecycle_behind', '1 if a pass fails, or none has ended for two days.', ({ lifecycle = [] }) =>
    lifecycle.map(({ bucket, problem }) => ({ value: Number(problem !== undefined), labels: { bucket } })),
  );
}
