/** Shows which owners of a hub are local. */
import { Stack } from '@mantine/core';
import type { OwnerEntry } from '../../../src/clients/hub/format/owners.ts';
import { useAdmin } from '../../api/admin.ts';
import { useCan } from '../../api/session.ts';
import { Command, sh } from '../../ui/command.tsx';
import { type Column, DataTable } from '../../ui/data.tsx';
import { Section } from '../../ui/page.tsx';
import { Badge } from '../../ui/state.tsx';

const tones = { local: 'accent', upstream: 'neutral', mixed: 'warn' } as const;

const columns: readonly Column<OwnerEntry>[] = [
  { head: 'Owner', cell: ({ name }) => name },
  { head: 'Kind', cell: ({ state }) => <Badge tone={tones[state]}>{state}</Badge> },
  { head: 'Added by', cell: ({ by = 'declaration' }) => by },
];

/** A user who may not list the owners sees nothing. */
export function Owners({ bucket }: { readonly bucket: string }) {
  const enabled = useCan('admin:listHubOwners', { bucket }) === true;
  const { data } = useAdmin('listHubOwners', { bucket }, { enabled });
  if (data === undefined || data.entries.length === 0) return null;
  const rule = data.isRestricted ? ' Users can create repositories only for local owners.' : '';
  return (
    <Section title="Owners" description={`A mirror never asks its upstream for the names of a local owner.${rule}`}>
      <Stack>
        <DataTable label="Owners" columns={columns} rows={data.entries} keyOf={({ name }) => name} />
        <Command>{sh`copyset hub owners --local OWNER --bucket ${bucket}`}</Command>
      </Stack>
    </Section>
  );
}
