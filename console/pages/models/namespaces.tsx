/** Shows which namespaces of a hub are local. */
import { Stack } from '@mantine/core';
import { sh } from '../../../src/base/shell.ts';
import type { NamespaceEntry } from '../../../src/contracts/hub/namespaces.ts';
import { useAdmin } from '../../api/admin.ts';
import { useCan } from '../../api/session.ts';
import { Command } from '../../ui/command.tsx';
import { type Column, DataTable } from '../../ui/data.tsx';
import { Section } from '../../ui/page.tsx';
import { Badge } from '../../ui/state.tsx';

const tones = { local: 'accent', upstream: 'neutral', mixed: 'warn' } as const;

const columns: readonly Column<NamespaceEntry>[] = [
  { head: 'Namespace', cell: ({ name }) => name },
  { head: 'Kind', cell: ({ state }) => <Badge tone={tones[state]}>{state}</Badge> },
  { head: 'Added by', cell: ({ by = 'declaration' }) => by },
];

/** A user who may not list the namespaces sees nothing. */
export function Namespaces({ bucket }: { readonly bucket: string }) {
  const enabled = useCan('admin:listHubNamespaces', { bucket }) === true;
  const { data } = useAdmin('listHubNamespaces', { bucket }, { enabled });
  if (data === undefined || data.entries.length === 0) return null;
  const rule = data.isRestricted ? ' Users can create repositories only in local namespaces.' : '';
  return (
    <Section
      title="Namespaces"
      description={`A mirror never asks its upstream for the names of a local namespace.${rule}`}
    >
      <Stack>
        <DataTable label="Namespaces" columns={columns} rows={data.entries} keyOf={({ name }) => name} />
        <Command>{sh`copyset hub namespaces --local NAMESPACE --bucket ${bucket}`}</Command>
      </Stack>
    </Section>
  );
}
