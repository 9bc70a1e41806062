import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { contenders } from '../../../bench/contenders.ts';
import type { Sample } from '../../../bench/run/cells.ts';
import { summarize, verdictTable } from '../../../bench/table/report.ts';
import { cellsOf, type TableRow, tableRows } from '../../../bench/table/rows.ts';
import { type Evidence, evaluate } from '../../../bench/table/verdict.ts';
import { tableWorkloads, type WorkloadName } from '../../../bench/table/workloads.ts';
import { run } from '../../api/s3/stock-clients/python-tool.ts';

const program = fileURLToPath(new URL('../../../bench/data-plane/main.ts', import.meta.url));
const workloads = tableWorkloads(true);

type Figures = { readonly mb: number; readonly cpuSeconds?: number; readonly repeat?: number };

/** A sample of one second. */
function sample(contender: string, name: WorkloadName, { mb, cpuSeconds = 1, repeat = 1 }: Figures): Sample {
  const workload = workloads[name];
  const counts = { requests: (mb * 1e6) / workload.bytes, broken: 0, wrongLength: 0, cut: 0, statuses: {} };
  const outcome = { congestion: 'cubic', seconds: 1, cpuSeconds: 0.5, p50Ms: 1, p99Ms: 2, ...counts };
  return { workload, contender, server: contender, role: 'limit', repeat, outcome, cpuSeconds, peakRssMiB: 100 };
}

function evidence(samples: readonly Sample[], more: Partial<Evidence> = {}): Evidence {
  return { samples, peaks: [], workloads, missing: {}, ...more };
}

function row(what: string): TableRow {
  return tableRows.find((each) => each.what.startsWith(what)) as TableRow;
}

test('every value of a row can be measured', () => {
  const names = contenders.map(({ name }) => name);
  for (const { of, workload } of tableRows.flatMap(cellsOf)) {
    expect(names).toContain(of);
    expect(workloads[workload]).toBeDefined();
  }
  expect(new Set(tableRows.map(({ what }) => what)).size).toBe(tableRows.length);
});

test('the ratio is computed within a repeat, and its median counts', () => {
  const pairs = [
    [80, 100],
    [900, 1000],
    [10, 100],
  ] as const;
  const samples = pairs.flatMap(([ours, limit], at) => [
    sample('copyset-1', 'getMedium', { mb: ours, repeat: at + 1 }),
    sample('nginx', 'getMedium', { mb: limit, repeat: at + 1 }),
  ]);
  const verdict = evaluate(row('GET 1 MiB c64 / nginx'), evidence(samples));
  expect(verdict).toMatchObject({
    measured: 0.8,
    least: 0.1,
    most: 0.9,
    isMet: true,
    unit: 'MB/s',
    unmeasuredBecause: undefined,
  });
  expect(verdict.ours).toBeCloseTo(80);
  expect(verdict.limit).toBeCloseTo(100);
});

test('a cost has an upper limit', () => {
  const samples = [
    sample('copyset-1', 'getLarge', { mb: 1000, cpuSeconds: 0.3 }),
    sample('nginx', 'getLarge', { mb: 1000, cpuSeconds: 0.1 }),
  ];
  const verdict = evaluate(row('GET 64 MiB c8: CPU'), evidence(samples));
  expect(verdict).toMatchObject({ isMet: false, unit: 's/GB' });
  expect(verdict.measured).toBeCloseTo(3);
});

test.each([
  ['the disk', { disk: 700, receiveCpu: 0.1 }, 700, 'rate'],
  ['a core', { disk: 7000, receiveCpu: 0.5 }, 1000 / (0.5 + 0.2 + 0.3), 'core'],
] as const)('a PUT is limited by %s where that is less', (_, { disk, receiveCpu }, limit, kind) => {
  const samples = [
    sample('copyset-no-md5-1', 'putLarge', { mb: limit * 0.8 }),
    sample('direct-writes', 'putLarge', { mb: disk, cpuSeconds: 0.3 * (disk / 1000) }),
    sample('copyset-receiver', 'putLarge', { mb: 1000, cpuSeconds: receiveCpu }),
    sample('hashing', 'putLarge', { mb: 1000, cpuSeconds: 0.2 }),
  ];
  const verdict = evaluate(row('PUT 64 MiB c8, M = 1'), evidence(samples));
  expect(verdict.limit).toBeCloseTo(limit);
  expect(verdict.measured).toBeCloseTo(0.8);
  expect(verdict.limitedBy?.kind).toBe(kind);
});

test("with three copies, each gets a third of the disk's speed", () => {
  const samples = [
    sample('copyset-no-md5-3', 'putLarge', { mb: 300 }),
    sample('direct-writes', 'putLarge', { mb: 900, cpuSeconds: 0.01 }),
    sample('copyset-receiver', 'putLarge', { mb: 1000, cpuSeconds: 0.01 }),
    sample('hashing', 'putLarge', { mb: 1000, cpuSeconds: 0.01 }),
  ];
  expect(evaluate(row('PUT 64 MiB c8, M = 3, durable'), evidence(samples)).measured).toBeCloseTo(1);
});

test('memory growth from one stream to the largest number is limited', () => {
  const peaks = [1, 32, 64].map((streams) => {
    return { direction: 'up' as const, streams, repeat: 1, peakRssMiB: 100 + streams };
  });
  const verdict = evaluate(row('RSS growth, 1 -> 64 streams of 1 GiB, up'), evidence([], { peaks }));
  expect(verdict.measured).toBeCloseTo((63 * 2 ** 20) / 1e6);
  expect(verdict.isMet).toBe(false);
});

test('a goal that could not be measured is not met, and the reason is shown', () => {
  const verdicts = [
    evaluate(row('GET 64 MiB c8, every read'), evidence([], { missing: { 'copyset-verifying': 'no such option' } })),
    evaluate(row('GET 128 KiB c64 / nginx'), evidence([], { missing: { 'nginx, GET 128 KiB c64': 'it hung up' } })),
    evaluate(row('GET 1 MiB c64 / nginx'), evidence([sample('copyset-1', 'getMedium', { mb: 0 })])),
  ];
  expect(verdicts.map(({ unmeasuredBecause }) => unmeasuredBecause)).toEqual([
    'copyset-verifying: no such option',
    'nginx: it hung up',
    'nothing succeeded',
  ]);
  expect(summarize(verdicts)).toBe('0 of 3 goals met, 0 not met, 3 not measured');
  expect(verdictTable(verdicts)).toContain('| - | - | - | - | not measured: nginx: it hung up |');
});

test('an invalid option is an error of one line', async () => {
  const bench = (...args: readonly string[]) => run(process.execPath, [program, ...args]);
  expect(await bench('--only', 'unknown row')).toMatchObject({
    code: 2,
    err: 'bench: no row contains "unknown row"\n',
  });
  expect(await bench('--seconds', '0')).toMatchObject({ code: 2, err: expect.stringContaining('--seconds must be') });
});
