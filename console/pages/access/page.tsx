/** This page shows the usage by team, and manages the access keys and the roles for single sign-on. */
import { useStatus } from '../../api/admin.ts';
import { useCan } from '../../api/session.ts';
import { Notice } from '../../ui/notice.tsx';
import { Page } from '../../ui/page.tsx';
import { Results } from '../../ui/result.tsx';
import { Keys } from './keys.tsx';
import { Roles } from './roles.tsx';
import { Teams } from './teams.tsx';

export function AccessPage() {
  const group = useStatus().data?.group;
  const isAtHome = group?.self === group?.home;
  const maySeeRoles = useCan('admin:listRoles');
  const maySeeUsage = useCan('admin:status');
  return (
    <Results>
      <Page title="Access" description="Who may use the store, for what, and how much.">
        {!isAtHome && (
          <Notice>
            Access is managed at the group’s home, site {group?.home}. Here you can only disable or delete keys and
            roles, which then applies to all sites.
          </Notice>
        )}
        <Keys isAtHome={isAtHome} />
        {maySeeRoles && <Roles isAtHome={isAtHome} />}
        {/* This table comes last, because its changing height would move the menus of the others. */}
        {maySeeUsage && <Teams isAtHome={isAtHome} />}
      </Page>
    </Results>
  );
}
