/** The buttons for the outage of a site and for the return of this one. Each appears when the status advises it. */
import { Group } from '@mantine/core';
import { sh } from '../../../src/base/shell.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import type { GroupStatus } from '../../../src/contracts/admin/group-service.ts';
import { ActionButton } from '../../ui/actions.tsx';
import { FailbackDialog, SiteFailoverDialog } from './failover.tsx';

type Props = { readonly store: StoreStatus; readonly group: GroupStatus };

export function NextStep({ store: { issues, replication = [] }, group: { self, sites } }: Props) {
  const advised = issues.flatMap(({ commands }) => commands).filter(({ site = self }) => site === self);
  const isAdvised = (command: string) => advised.some(({ line }) => line === command);
  // A site that was removed from the group can still be the home of buckets.
  const names = new Set([...sites.map(({ name }) => name), ...replication.map(({ home }) => home)]);
  return (
    <Group gap="xs">
      {[...names].map((name) => (
        <ActionButton
          key={name}
          id={`outage:${name}`}
          label={`Take over from site ${name}`}
          needs={{ action: 'admin:failOver', administrator: true }}
          applies={isAdvised(sh`copyset failover --from ${name} --force`)}
          dialog={(onClose) => <SiteFailoverDialog from={name} onClose={onClose} />}
        />
      ))}
      <ActionButton
        id="failback"
        label="Fail back"
        needs={{ action: 'admin:failBack', administrator: true }}
        applies={isAdvised('copyset failback')}
        dialog={(onClose) => <FailbackDialog self={self} onClose={onClose} />}
      />
    </Group>
  );
}
