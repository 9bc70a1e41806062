/** The problems and warnings, each with links to the actions that solve it. */
import { Anchor, Group, Stack } from '@mantine/core';
import { Link } from 'wouter';
import { causesOf } from '../../../src/contracts/admin/causes.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { useCanAll } from '../../api/session.ts';
import { Notice } from '../../ui/notice.tsx';
import { Section } from '../../ui/page.tsx';
import { Prose } from '../../ui/prose.tsx';
import { type RemedyLink, remediesOf } from './remedies.ts';

export function Problems({ status }: { readonly status: StoreStatus }) {
  const { safety } = status;
  const issues = causesOf(status);
  if (issues.length === 0) return null;
  const { problem = [], warning = [] } = Object.groupBy(issues, ({ severity }) => severity);
  const tones = { problem: safety === 'lost' ? 'bad' : 'warn', warning: 'neutral' } as const;
  return (
    <Section title="Needs attention">
      <Stack gap="xs">
        {[...problem, ...warning].map((issue) => (
          <Notice key={issue.message} tone={tones[issue.severity]}>
            <Prose>{issue.message}</Prose>
            <Links links={remediesOf(issue, status)} />
          </Notice>
        ))}
      </Stack>
    </Section>
  );
}

function Links({ links }: { readonly links: readonly RemedyLink[] }) {
  const answers = useCanAll(links.map(({ needs }) => ({ action: `admin:${needs}` })));
  const allowed = links.filter((_, at) => answers[at]);
  if (allowed.length === 0) return null;
  return (
    <Group gap="0.25rem 1rem" mt={6}>
      {allowed.map(({ label, href }) => (
        <Anchor key={href} component={Link} href={href} c="inherit" fw={600} underline="always" py={2}>
          {label}
        </Anchor>
      ))}
    </Group>
  );
}
