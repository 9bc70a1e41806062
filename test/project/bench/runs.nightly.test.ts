/** Short runs of whole benchmarks. */
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import type { CatalogFigures } from '../../../bench/catalog/measure.ts';
import { catalogTable } from '../../../bench/catalog/report.ts';
import type { Verdict } from '../../../bench/table/verdict.ts';
import { nginxProgram } from '../../../bench/targets/nginx.ts';
import { installIfPossible } from '../../../tools/engines/debian.ts';
import { run } from '../../api/s3/stock-clients/python-tool.ts';

const isSkipped = process.platform !== 'linux';
const program = (path: string) => fileURLToPath(new URL(`../../../bench/${path}`, import.meta.url));

type Printed = {
  readonly verdicts: Verdict[];
  readonly cells: { readonly failed: object }[];
  readonly about: string[];
};

test.skipIf(isSkipped)('a quick run measures what its rows need, and deletes its files', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-bench-test-'));
  try {
    const only = 'GET 1 MiB of 1 GiB c8,cold,PUT 128 KiB c8,SHA-256,receiving,RSS';
    const { code, out, err } = await run(process.execPath, [
      program('data-plane/main.ts'),
      '--quick',
      '--json',
      '--only',
      only,
      '--dir',
      folder,
    ]);
    expect(code, err).toBe(0);
    const { verdicts, cells, about } = JSON.parse(out) as Printed;
    const hasNginx = installIfPossible(nginxProgram, 'nginx-light') === undefined;
    for (const { row: each, measured, unmeasuredBecause } of verdicts.filter(
      ({ row: { what } }) => hasNginx || !/nginx/.test(what),
    )) {
      expect(unmeasuredBecause, each.what).toBeUndefined();
      expect(measured, each.what).toBeTypeOf('number');
    }
    expect(verdicts).toHaveLength(9);
    for (const { failed } of cells) expect(failed).toEqual({});
    expect(about[0]).toMatch(/^repeats: 1, /);
    expect(await readdir(folder)).toEqual([]);
  } finally {
    await rm(folder, { recursive: true });
  }
});

test.skipIf(isSkipped)('a small run measures each size with real requests, and deletes its files', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-bench-test-'));
  try {
    const args = [program('catalog/main.ts'), '--keys', '4000,2000', '--seconds', '0.1', '--json', '--dir', folder];
    const { code, out, err } = await run(process.execPath, args);
    expect(code, err).toBe(0);
    const { sizes } = JSON.parse(out) as { readonly sizes: CatalogFigures[] };
    expect(sizes.map(({ keys }) => keys)).toEqual([2000, 4000]);
    for (const { databaseBytes, journalBytes, journals, answers, readyAfterKillSeconds } of sizes) {
      expect(databaseBytes / 2000).toBeGreaterThan(100);
      expect(journalBytes / 2000).toBeGreaterThan(100);
      expect(journals).toBe(3);
      expect(readyAfterKillSeconds).toBeGreaterThan(0);
      expect(answers).toHaveLength(7);
    }
    expect(catalogTable(sizes).split('\n')[0]).toBe('|  | 2,000 keys | 4,000 keys |');
    expect(await readdir(folder)).toEqual([]);
  } finally {
    await rm(folder, { recursive: true });
  }
});
