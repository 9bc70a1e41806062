import { Page } from '../../ui/page.tsx';

export function StoragePage() {
  return <Page title="Storage" />;
}
