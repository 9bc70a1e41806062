/** The metrics of foreign targets. They are the same on all nodes. */

import type { Clock } from '../../base/clock.ts';
import { type TargetStatus, targetLagMs } from '../../contracts/admin/target-service.ts';
import { inSeconds, type StatusGauge } from '../../store/admin/feature.ts';

export function defineTargets(gauge: StatusGauge, clock: Clock): void {
  const each = (name: string, help: string, read: (target: TargetStatus) => number | undefined) =>
    gauge(`copyset_target_${name}`, help, ({ targets = [] }) =>
      targets.flatMap((target) => {
        const value = read(target);
        return value === undefined ? [] : [{ value, labels: { target: target.name } }];
      }),
    );
  each('watermark_timestamp_seconds', 'Everything written before this Unix time is at the target.', (target) =>
    inSeconds(target.watermarkMs),
  );
  each('lag_seconds', 'How far the target is behind, apart from uncopied objects.', (target) =>
    inSeconds(targetLagMs(target, clock.wallMs())),
  );
  each('pending_bytes', 'The size of the objects that wait to be copied.', ({ pendingBytes }) => pendingBytes);
  each('pending_objects', 'Objects that wait to be copied or deleted.', ({ pendingObjects }) => pendingObjects);
  each('uncopied_objects', 'Objects that cannot be copied or deleted.', ({ uncopiedObjects }) => uncopiedObjects);
  gauge('copyset_target_state', 'Always 1; the state is in the label.', ({ targets = [] }) =>
    targets.map(({ name, state }) => ({ value: 1, labels: { target: name, state } })),
  );
}
