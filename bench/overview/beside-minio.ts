/** Chooses the bars of the README's chart from the tables that `transfers` and `sites` have written. */
import { readRows } from '../results-file.ts';
import type { RatioBar } from './chart.ts';

const replicationCosts = {
  'Replicate from one server to another': 'one server to another: CPU time that replication adds',
  'Replicate from three nodes to three': 'three nodes to three: CPU time that replication adds',
};

const transfers = {
  'Upload to one disk': 'upload, one copy',
  'Upload with the code 4+2': 'upload, 4+2',
  'Upload to three nodes': 'upload, three nodes',
  'Download from one disk': 'download',
  'Download after the loss of two disks': 'download, 4+2 without two disks',
  'Download from three nodes': 'download, three nodes',
  'Write objects of 4 KiB': 'PUT 4 KiB',
  'Read objects of 4 KiB': 'GET 4 KiB',
};

type Rows = readonly (readonly string[])[];

/** Returns the numbers with which the cells of a row begin. The first cell has the row's title. */
function numbersOf(rows: Rows, title: string | RegExp): number[] {
  const row = rows.find(([first = '']) => (typeof title === 'string' ? first === title : title.test(first)));
  if (row === undefined) throw new Error(`docs/benchmarks.md has no row "${title}"; run its benchmark with --write`);
  return row.map((cell) => Number.parseFloat(cell.replaceAll(',', '')));
}

function cpuBar(workload: string, ratio = Number.NaN): RatioBar {
  return { workload: `${workload} (CPU)`, ratio, label: `${ratio.toFixed(2)} ×` };
}

export async function barsBesideMinio(): Promise<RatioBar[]> {
  const [links, transferRows] = [await readRows('fast-links'), await readRows('transfers')];
  const [, ours = 0, theirs = 0] = numbersOf(links, /^from the end of a save/);
  const label = `${ours} s, MinIO ${theirs} s`;
  return [
    { workload: 'Time until a second site has a checkpoint', ratio: theirs / ours, label },
    ...Object.entries(replicationCosts).map(([workload, title]) => {
      const [, own = 0, peer = 0] = numbersOf(links, title);
      return cpuBar(workload, peer / own);
    }),
    ...Object.entries(transfers).map(([workload, title]) => cpuBar(workload, numbersOf(transferRows, title)[3])),
  ];
}
