/** Reads what machines have used: CPU time, memory, bytes on their links, and calls of etcd. */
import { readFileSync, writeFileSync } from 'node:fs';
import type { Machine } from '../../test/store/cluster/machines/machine.ts';
import { mainThreadSeconds, ticksPerSecond } from '../process-usage.ts';

export function sum(values: readonly number[]): number {
  return values.reduce((all, value) => all + value, 0);
}

/** Includes threads and child processes that have ended. The resolution is 10 ms for each process. */
export function cpuSecondsOf(machines: readonly Machine[]): number {
  const ticksIn = (stat: string) => sum((stat.split(') ').at(-1) ?? '').split(' ').slice(11, 15).map(Number));
  return sum(processFiles(machines, 'stat').map(ticksIn)) / ticksPerSecond;
}

export async function mainThreadSecondsOf(machines: readonly Machine[]): Promise<number> {
  return sum(await Promise.all(machines.flatMap((machine) => machine.programs()).map(mainThreadSeconds)));
}

/** `VmRSS` is the resident memory now, and `VmHWM` its peak since `resetPeaks`. */
export function memoryMiBOf(machines: readonly Machine[], field: 'VmRSS' | 'VmHWM'): number {
  const line = new RegExp(`${field}:\\s+(\\d+)`);
  return sum(processFiles(machines, 'status').map((status) => Number(line.exec(status)?.[1] ?? 0))) / 1024;
}

export function resetPeaks(machines: readonly Machine[]): void {
  forEachProcess(machines, (pid) => writeFileSync(`/proc/${pid}/clear_refs`, '5'));
}

function processFiles(machines: readonly Machine[], name: string): string[] {
  return forEachProcess(machines, (pid) => readFileSync(`/proc/${pid}/${name}`, 'utf8'));
}

/** Skips processes that end meanwhile. */
function forEachProcess<T>(machines: readonly Machine[], work: (pid: number) => T): T[] {
  return machines
    .flatMap((machine) => machine.programs())
    .flatMap((pid) => {
      try {
        return [work(pid)];
      } catch (error) {
        if (['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '')) return [];
        throw error;
      }
    });
}

/** The bytes that the machines have sent and received on their links, in total. */
export function linkBytesOf(machines: readonly Machine[]): { readonly sent: number; readonly received: number } {
  const counters = machines.map(({ pid }) => /eth0: *(.*)/.exec(readFileSync(`/proc/${pid}/net/dev`, 'utf8'))?.[1]);
  const total = (column: number) => sum(counters.map((line) => Number(line?.split(/ +/)[column])));
  return { received: total(0), sent: total(8) };
}

export type CatalogWork = {
  readonly cpuSeconds: number;
  /** Round trips from the nodes. This and the following counts are known only for etcd. */
  readonly calls: number | undefined;
  /** Keys and ranges that were read, summed over the members. */
  readonly reads: number | undefined;
  /** Keys that were written. Each counts once, although every member writes it. */
  readonly writes: number | undefined;
};

/** Reads the metrics of these machines. The result returns the sum of all series with a name. */
export async function scrape(
  machines: readonly Pick<Machine, 'address'>[],
  port: number,
): Promise<(name: string) => number> {
  const ask = ({ address }: Pick<Machine, 'address'>) =>
    fetch(`http://${address}:${port}/metrics`).then((response) => response.text());
  const text = (await Promise.all(machines.map(ask))).join('\n');
  return (name) => {
    const lines = text.matchAll(new RegExp(`^${name}(?:\\{.*\\})? (\\S+)$`, 'gm'));
    return sum(Array.from(lines, ([, value]) => Number(value)));
  };
}

export async function catalogWorkOf(members: readonly Machine[]): Promise<CatalogWork> {
  const total = await scrape(members, 2379).catch(() => () => undefined); // PostgreSQL has no such metrics.
  const puts = total('etcd_mvcc_put_total');
  const counts = { calls: total('grpc_server_started_total'), reads: total('etcd_mvcc_range_total') };
  return { cpuSeconds: cpuSecondsOf(members), ...counts, writes: puts && puts / members.length };
}

/** The work between two readings, divided by a number of requests or seconds. */
export function catalogWorkPer(count: number, before: CatalogWork, after: CatalogWork): CatalogWork {
  const per = (field: keyof CatalogWork) => after[field] && (after[field] - (before[field] ?? 0)) / count;
  return { cpuSeconds: per('cpuSeconds') ?? 0, calls: per('calls'), reads: per('reads'), writes: per('writes') };
}
