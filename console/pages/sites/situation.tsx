/** Lets an open dialog follow the sites, which can fail or change their roles while the user reads it. */
import { useDidUpdate } from '@mantine/hooks';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { useStatus } from '../../api/admin.ts';
import { Notice } from '../../ui/notice.tsx';

/** Plans are not polled, because each one asks all sites and is written to the audit log. */
export function useWhenSitesChange(onChange: () => void): void {
  const { data } = useStatus();
  useDidUpdate(onChange, [data && outlineOf(data)]);
}

/** Leaves out what changes with every write. */
function outlineOf({ group, replication = [] }: StoreStatus): string {
  return JSON.stringify([
    group?.home,
    group?.activeSite,
    group?.sites.map(({ name, state }) => [name, state === 'connected']),
    replication.map(({ bucket, home, epoch, sites, standby, hold }) => [bucket, home, epoch, sites, standby, hold]),
  ]);
}

type SilentProps = { readonly among: readonly string[]; readonly consequence: string };

/** Warns while one of the sites does not answer. */
export function SilentSites({ among, consequence }: SilentProps) {
  const sites = useStatus().data?.group?.sites ?? [];
  const silent = sites.filter(({ name, state }) => among.includes(name) && state === 'unreachable');
  if (silent.length === 0) return null;
  return (
    <div role="status">
      <Notice tone="warn">
        {[...silent.map(({ name }) => `Site ${name} does not answer.`), consequence].join(' ')}
      </Notice>
    </div>
  );
}
