/** The pages of the console. Each one except the first is loaded when it is opened. */
import { Archive, Boxes, FolderOpen, Gauge, Globe, HardDrive, KeyRound, MapPinOff } from 'lucide-react';
import { type ComponentType, lazy } from 'react';
import { Redirect, Route, Switch } from 'wouter';
import { useCan } from '../api/session.ts';
import { OverviewPage } from '../pages/overview/page.tsx';
import { Empty } from '../ui/empty.tsx';
import { Page } from '../ui/page.tsx';

/** The menu shows an entry only to users who have the permission that it `needs`. */
export const menu = [
  { path: '/', label: 'Overview', icon: Gauge, needs: 'admin:status' },
  { path: '/objects', label: 'Objects', icon: FolderOpen, needs: undefined },
  { path: '/models', label: 'Models', icon: Boxes, needs: undefined },
  { path: '/storage', label: 'Storage', icon: HardDrive, needs: 'admin:status' },
  { path: '/sites', label: 'Sites', icon: Globe, needs: 'admin:status' },
  { path: '/backups', label: 'Backups', icon: Archive, Boxes, needs: 'admin:listBackups' },
  { path: '/access', label: 'Access', icon: KeyRound, needs: 'admin:listKeys' },
] as const;

const page = (load: () => Promise<ComponentType>) => lazy(async () => ({ default: await load() }));

const pages = {
  '/objects/:bucket?': page(async () => (await import('../pages/objects/page.tsx')).ObjectsPage),
  '/models/:bucket?': page(async () => (await import('../pages/models/page.tsx')).ModelsPage),
  '/buckets/:bucket/settings': page(async () => (await import('../pages/settings/page.tsx')).SettingsPage),
  '/storage': page(async () => (await import('../pages/storage/page.tsx')).StoragePage),
  '/sites': page(async () => (await import('../pages/sites/page.tsx')).SitesPage),
  '/backups': page(async () => (await import('../pages/backups/page.tsx')).BackupsPage),
  '/access': page(async () => (await import('../pages/access/page.tsx')).AccessPage),
};

export function Routes() {
  return (
    <Switch>
      <Route path="/" component={Home} />
      {Object.entries(pages).map(([path, Shown]) => (
        <Route key={path} path={path}>
          <Shown />
        </Route>
      ))}
      <Route>
        <Page title="Not found">
          <Empty icon={MapPinOff} title="There is no page at this address">
            Choose one from the menu.
          </Empty>
        </Page>
      </Route>
    </Switch>
  );
}

/** A user who may not see the status starts with the objects. */
function Home() {
  return useCan('admin:status') === false ? <Redirect to="/objects" replace /> : <OverviewPage />;
}
