/** The metrics of the placement classes that hold data. */
import type { StatusGauge } from '../../api/admin/status-gauge.ts';
import type { ClassStatus } from '../../clients/admin/class-status.ts';

export function defineClasses(gauge: StatusGauge): void {
  const each = (name: string, help: string, read: (status: ClassStatus) => number | undefined) =>
    gauge(name, help, ({ classes }) =>
      classes.flatMap((status) => {
        const value = read(status);
        const redundancy = status.erasure === undefined ? 'copies' : 'erasure';
        return value === undefined ? [] : [{ value, labels: { class: status.name, redundancy } }];
      }),
    );
  each(
    'copyset_class_survivable_disk_failures',
    'How many more disks can fail; -1 if some data may be unreadable already.',
    ({ survives }) => survives.volumes,
  );
  each('copyset_class_incomplete_blocks', 'Blocks that wait for a copy or a fragment.', (of) => of.incompleteBlocks);
  each('copyset_class_stored_bytes', 'Bytes on the volumes; only with a coded bucket.', (of) => of.storedBytes);
  each('copyset_class_usable_bytes', 'Bytes of large objects that still fit.', (of) => of.usableBytes);
}
