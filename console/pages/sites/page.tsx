import { Page } from '../../ui/page.tsx';

export function SitesPage() {
  return <Page title="Sites" />;
}
