import { Button } from '@mantine/core';
import { TriangleAlert } from 'lucide-react';
import { Component, type ReactNode } from 'react';
import { Empty } from '../ui/empty.tsx';
import { describeError } from '../ui/notice.tsx';
import { Page } from '../ui/page.tsx';

type State = { readonly error?: Error };

/** Keeps the menu usable if a page fails. The usual cause is an upgrade, after which the old scripts are gone. */
export class PageBoundary extends Component<{ readonly children: ReactNode }, State> {
  override state: State = {};

  static getDerivedStateFromError(error: Error): State {
    return { error };
  }

  override render() {
    if (this.state.error === undefined) return this.props.children;
    const reload = <Button onClick={() => location.reload()}>Reload</Button>;
    return (
      <Page title="This page cannot be shown">
        <Empty icon={TriangleAlert} title="The server may have been stopped or upgraded" action={reload}>
          {describeError(this.state.error)}
        </Empty>
      </Page>
    );
  }
}
