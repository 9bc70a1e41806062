/** Tables, lists of facts and times. */
import { Button, Table, VisuallyHidden } from '@mantine/core';
import { useInterval } from '@mantine/hooks';
import { Fragment, type ReactNode, useState } from 'react';
import { printDuration } from '../../src/clients/terminal/print.ts';

export type Column<Row> = {
  readonly head: string;
  readonly cell: (row: Row) => ReactNode;
  /** Numbers and buttons are aligned to the right. */
  readonly right?: boolean;
  /** Marks the column with the buttons, which stays on the screen. Only screen readers get its head. */
  readonly isHeadHidden?: boolean;
};

type TableProps<Row> = {
  readonly label: string;
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  readonly keyOf: (row: Row) => string;
};

/** Thousands of rows would make the page slow. */
const rowsPerStep = 1000;

export function DataTable<Row>({ label, columns, rows, keyOf }: TableProps<Row>) {
  const [shown, setShown] = useState(rowsPerStep);
  return (
    <div className="data-table">
      <Table aria-label={label}>
        <Table.Thead>
          <Table.Tr>
            {columns.map(({ head, right, isHeadHidden }) => (
              <Table.Th key={head} mod={{ right, buttons: isHeadHidden }}>
                {isHeadHidden ? <VisuallyHidden>{head}</VisuallyHidden> : head}
              </Table.Th>
            ))}
          </Table.Tr>
        </Table.Thead>
        <Table.Tbody>
          {rows.slice(0, shown).map((row) => (
            <Table.Tr key={keyOf(row)}>
              {columns.map(({ head, cell, right, isHeadHidden }) => (
                <Table.Td key={head} mod={{ head, right, buttons: isHeadHidden }}>
                  {cell(row)}
                </Table.Td>
              ))}
            </Table.Tr>
          ))}
        </Table.Tbody>
      </Table>
      {rows.length > shown && (
        <Button variant="subtle" m="xs" onClick={() => setShown(shown + rowsPerStep)}>
          Show more rows
        </Button>
      )}
    </div>
  );
}

/** Names with their values. A fact whose value is undefined is left out. */
export function Facts({ facts }: { readonly facts: Readonly<Record<string, ReactNode>> }) {
  const known = Object.entries(facts).filter(([, value]) => value !== undefined);
  return (
    <dl className="facts">
      {known.map(([name, value]) => (
        <Fragment key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </Fragment>
      ))}
    </dl>
  );
}

/** A date with its time, in the browser's language and time zone. */
export function timeOf(time: number | string): string {
  return new Date(time).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'medium' });
}

/** A time relative to now, such as `3 min ago` or `in 2 h 5 min`. Hovering shows the exact time. */
export function Ago({ ms }: { readonly ms: number }) {
  const [, setTick] = useState(0);
  useInterval(() => setTick((tick) => tick + 1), 5000, { autoInvoke: true });
  const agoMs = Date.now() - ms;
  const relative = agoMs > 0 ? `${printDuration(agoMs)} ago` : `in ${printDuration(-agoMs)}`;
  return (
    <time dateTime={new Date(ms).toISOString()} title={timeOf(ms)} style={{ whiteSpace: 'nowrap' }}>
      {Math.abs(agoMs) < 3000 ? 'just now' : relative}
    </time>
  );
}
