/** The edges of this site. The section is hidden if there are none. */
import { Text } from '@mantine/core';
import { sh } from '../../../src/base/shell.ts';
import { describeSaved } from '../../../src/clients/terminal/describe-links.ts';
import { printDuration } from '../../../src/clients/terminal/print.ts';
import type { EdgeStatus } from '../../../src/contracts/admin/edge-service.ts';
import { callAdmin } from '../../api/admin.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { ActionButton } from '../../ui/actions.tsx';
import { Ago, type Column, DataTable } from '../../ui/data.tsx';
import { Named } from '../../ui/named.tsx';
import { Section } from '../../ui/page.tsx';
import { Badge } from '../../ui/state.tsx';
import { useUnconfirmed } from '../access/unconfirmed.tsx';
import { Fleet, printPart } from './fleet.tsx';

const tones = { new: 'neutral', connected: 'good', disconnected: 'warn' } as const;

const columns: readonly Column<EdgeStatus>[] = [
  {
    head: 'Edge',
    cell: (edge) => <Named detail={[edge.buckets.join(', '), ...describeSaved([edge])].join(' · ')}>{edge.name}</Named>,
  },
  { head: 'State', cell: ({ state }) => <Badge tone={tones[state]}>{state}</Badge> },
  { head: 'Last report', cell: ({ lastContactMs: ms }) => ms !== undefined && <Ago ms={ms} /> },
  { head: 'Age of its view', right: true, cell: ({ viewAgeMs: ms }) => ms !== undefined && printDuration(ms) },
  { head: 'Cache', right: true, cell: ({ usedBytes = 0, budgetBytes }) => printPart(usedBytes, budgetBytes) },
  {
    head: 'Pinned and loaded',
    right: true,
    cell: ({ pinnedBytes = 0, missingBytes = 0 }) => printPart(pinnedBytes - missingBytes, pinnedBytes),
  },
  {
    head: 'Actions',
    isHeadHidden: true,
    right: true,
    cell: ({ name }) => (
      <ActionButton
        id={`remove-edge:${name}`}
        label="Remove"
        look="small"
        needs={{ action: 'admin:removeEdge' }}
        dialog={(onClose) => <RemoveDialog name={name} onClose={onClose} />}
      />
    ),
  },
];

export function Edges({ edges }: { readonly edges: readonly EdgeStatus[] }) {
  if (edges.length === 0) return null;
  return (
    <>
      <Section title="Edges" description="These machines cache buckets of this site, and cannot change them." isFlush>
        <DataTable label="Edges" columns={columns} rows={edges} keyOf={({ name }) => name} />
      </Section>
      {edges.map((edge) => (
        <Fleet key={edge.name} edge={edge} />
      ))}
    </>
  );
}

function RemoveDialog({ name, onClose }: { readonly name: string; readonly onClose: () => void }) {
  const showUnconfirmed = useUnconfirmed();
  return (
    <ActionDialog
      title={`Remove edge ${name}`}
      label="Remove"
      command={sh`copyset edge rm ${name}`}
      confirmName={name}
      run={() => callAdmin('removeEdge', { name }).catch(showUnconfirmed)}
      onClose={onClose}
    >
      <Text>The edge gets nothing more from this site. It deletes what it has cached when it calls again.</Text>
    </ActionDialog>
  );
}
