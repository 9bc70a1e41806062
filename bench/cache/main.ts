/**
 * Measures the cache tiers with real Redis and Memcached servers: `npm run bench -- cache [--quick] [--seconds S]
 * [--json] [--write]`.
 */
import { parseArgs } from 'node:util';
import { markdownTable } from '../../tools/docs/table.ts';
import { type CommonOptions, commonOptions, optionsOrExit, readCommon } from '../command-line.ts';
import { loadText, machine } from '../machine.ts';
import { writeResult } from '../results-file.ts';
import { formatWhole } from '../statistics.ts';
import { failingServer, failures, readDuringChanges, scanOnce, twoEpochs } from './evidence.ts';
import { measureTiers, type TierFigures } from './tiers.ts';

function readOptions(args: readonly string[]): CommonOptions {
  const { values } = parseArgs({ args: [...args], options: commonOptions });
  return readCommon(values, { repeats: 1, seconds: 2, quickSeconds: 0.2 });
}

const percent = (share: number) => `${(100 * share).toFixed(1)} %`;

function tierTable(figures: readonly TierFigures[]): string {
  return markdownTable(
    ['read', 'from', 'reads/s', 'p50 ms', 'p99 ms', 'CPU us', 'from this tier'],
    figures.map(({ bytes, source, perSecond, p50Ms, p99Ms, cpuUs, share }) => [
      bytes < 2 ** 20 ? `${bytes / 1024} KiB` : `${bytes / 2 ** 20} MiB`,
      source,
      ...[formatWhole(perSecond), p50Ms.toFixed(2), p99Ms.toFixed(2), formatWhole(cpuUs), percent(share)],
    ]),
  );
}

/** What the tiers promise, as rows of name and result. */
async function measurePromises(quick: boolean): Promise<string[][]> {
  const epochs = await twoEpochs({ objects: quick ? 8 : 200 });
  const scan = await scanOnce({ cacheMiB: quick ? 24 : 256 });
  const changes = await readDuringChanges({ reads: quick ? 1000 : 100_000 });
  const rows = [
    ['second epoch: bytes from Redis', percent(epochs.fromRedis)],
    ['first and second epoch', `${epochs.firstSeconds.toFixed(2)} s, ${epochs.secondSeconds.toFixed(2)} s`],
    ['hit ratio of the hot set before and after a scan', `${percent(scan.hotBefore)}, ${percent(scan.hotAfter)}`],
    [`stale reads of ${formatWhole(changes.reads)} during overwrites and deletes`, `${changes.stale}`],
  ];
  for (const what of failures) {
    const size = quick ? { objects: 8, seconds: 2 } : { objects: 64, seconds: 10 };
    const { failedRequests, p99BeforeMs, p99DuringMs, cachedAfter } = await failingServer(what, size);
    const p99 = `p99 ${p99BeforeMs.toFixed(1)} ms before, ${p99DuringMs.toFixed(1)} ms during`;
    rows.push([what, `${failedRequests} failed reads; ${p99}; ${percent(cachedAfter)} from the cache afterwards`]);
  }
  return rows;
}

async function main({ quick, json, write, cellMs }: CommonOptions): Promise<void> {
  const before = loadText();
  const tiers = await measureTiers(cellMs);
  const promises = await measurePromises(quick);
  const about = `${machine()}; load average before ${before}, after ${loadText()}`;
  const result = [tierTable(tiers), '', markdownTable(['what', 'result'], promises), '', about].join('\n');
  console.log(json ? JSON.stringify({ about, tiers, promises }) : result);
  if (write) await writeResult('cache', result);
}

if (import.meta.main) await main(optionsOrExit(readOptions));
