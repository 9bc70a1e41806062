/** The sites of the group, and what they replicate. Each section is in a file of its own. */

import { Group, Stack } from '@mantine/core';
import { Globe } from 'lucide-react';
import { counted } from '../../../src/base/text/counted.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import type { GroupStatus } from '../../../src/contracts/admin/group-service.ts';
import type { IssueCode } from '../../../src/contracts/admin/issue-codes.ts';
import type { Issue } from '../../../src/contracts/admin/issues.ts';
import { useStatus } from '../../api/admin.ts';
import { useJob } from '../../api/jobs.ts';
import { Empty } from '../../ui/empty.tsx';
import { Jobs } from '../../ui/jobs.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Notice } from '../../ui/notice.tsx';
import { Page, Section } from '../../ui/page.tsx';
import { Results } from '../../ui/result.tsx';
import { Buckets } from './buckets.tsx';
import { Conflicts } from './conflicts.tsx';
import { InviteButton, JoinButton } from './connect.tsx';
import { DeletedBuckets } from './deleted-buckets.tsx';
import { Dropped } from './dropped.tsx';
import { EdgePins } from './edge-pins.tsx';
import { Edges } from './edges.tsx';
import { replicationOf } from './links.ts';
import { Members } from './members.tsx';
import { NextStep } from './next-step.tsx';
import { Picture } from './picture.tsx';
import { Targets } from './targets.tsx';
import { Undo } from './undo.tsx';
import { Unreplicated } from './unreplicated.tsx';
import { Verifications } from './verification.tsx';

/** An outage affects all buckets alike, and its messages must not push the failover off the screen. */
const maxProblems = 3;

export function SitesPage() {
  const status = useStatus();
  const rejoin = useJob();
  const group = status.data?.group;
  return (
    <Page title="Sites" description="Which other sites have your data, and up to when.">
      <Loaded query={status}>
        {(store) => (
          <Results>
            {group === undefined ? <Alone /> : <Links store={store} group={group} />}
            <Jobs own={rejoin} running={store.jobs.filter(({ kind }) => kind === 'rejoin')} />
            {group && <Buckets store={store} group={group} rejoin={rejoin} />}
            <Dropped dropped={store.dropped ?? []} />
            <Unreplicated unreplicated={store.unreplicated ?? []} />
            <Conflicts counts={store.conflicts ?? []} />
            <DeletedBuckets deleted={store.deletedBuckets ?? []} />
            <Undo store={store} />
            {group && <Verifications replication={store.replication ?? []} self={group.self} />}
            {group && <Members group={group} />}
            <Targets store={store} />
            <Edges edges={store.edges ?? []} />
            <EdgePins edges={store.edges ?? []} />
          </Results>
        )}
      </Loaded>
    </Page>
  );
}

/** These issues have sections of their own, as targets do. */
const shownElsewhere: readonly IssueCode[] = [
  'replication.conflicts',
  'replication.differs',
  'replication.dropped',
  'replication.unverified',
  'replication.set_aside',
];

function isAboutLinks({ code, about }: Issue): boolean {
  return /^(site|replication|arbiter)\./.test(code) && !shownElsewhere.includes(code) && about.target === undefined;
}

function Links({ store, group }: { readonly store: StoreStatus; readonly group: GroupStatus }) {
  const texts = store.issues.filter(isAboutLinks).map(({ message }) => message);
  return (
    <Section
      title="Links"
      description="Everything that was written before “safe up to” is durable where the arrow ends."
      actions={<NextStep store={store} group={group} />}
    >
      <Picture group={group} replication={replicationOf(store)} />
      <Problems texts={texts.slice(0, maxProblems)} />
      {texts.length > maxProblems && <MoreProblems texts={texts.slice(maxProblems)} />}
    </Section>
  );
}

function MoreProblems({ texts }: { readonly texts: readonly string[] }) {
  return (
    <details>
      <summary>{counted(texts.length, 'more problem')}</summary>
      <Stack mt="sm">
        <Problems texts={texts} />
      </Stack>
    </details>
  );
}

function Problems({ texts }: { readonly texts: readonly string[] }) {
  return texts.map((text) => (
    <Notice key={text} tone="warn">
      {text}
    </Notice>
  ));
}

function Alone() {
  const actions = (
    <Group gap="xs">
      <InviteButton group={undefined} />
      <JoinButton />
    </Group>
  );
  return (
    <div className="card">
      <Empty icon={Globe} title="This is the only site" action={actions} command="copyset site invite west --as east">
        A second site keeps your data safe if this one is lost. Start Copyset in another place, invite it here, and use
        the invitation there. Then choose the buckets to replicate.
      </Empty>
    </div>
  );
}
