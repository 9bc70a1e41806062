/** The objects that `copyset warmup --edge` keeps in edges. The section is hidden if there are none. */

import { printBytes } from '../../../src/clients/terminal/print.ts';
import type { EdgeStatus, SitePinStatus } from '../../../src/contracts/admin/edge-service.ts';
import { type Column, DataTable } from '../../ui/data.tsx';
import { Section } from '../../ui/page.tsx';
import { Badge } from '../../ui/state.tsx';

type Row = SitePinStatus & { readonly edge: string; readonly id: string };

const tones = { loading: 'neutral', loaded: 'good', unmet: 'warn' } as const;

const columns: readonly Column<Row>[] = [
  { head: 'Objects', cell: ({ location }) => location },
  { head: 'Edge', cell: ({ edge }) => edge },
  { head: 'State', cell: ({ state }) => <Badge tone={tones[state]}>{state}</Badge> },
  { head: 'Whole copies on', cell: ({ machines }) => machines.join(', ') },
  {
    head: 'Loaded',
    right: true,
    cell: ({ bytes, missingBytes }) => `${printBytes(bytes - missingBytes)} of ${printBytes(bytes)}`,
  },
];

export function EdgePins({ edges }: { readonly edges: readonly EdgeStatus[] }) {
  const rows = edges.flatMap(({ name, pins = [] }) =>
    pins.map((pin, at) => ({ ...pin, edge: name, id: `${name} ${at}` })),
  );
  if (rows.length === 0) return null;
  return (
    <Section title="Pins" description="The edges load these objects before they are needed, and keep them." isFlush>
      <DataTable label="Pins" columns={columns} rows={rows} keyOf={({ id }) => id} />
    </Section>
  );
}
