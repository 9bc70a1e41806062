/** Measures a quiet team on new servers, first alone and then beside one attack. */
import { randomBytes } from 'node:crypto';
import { once, setMaxListeners } from 'node:events';
import { Worker } from 'node:worker_threads';
import { KiB } from '../../src/base/units.ts';
import { startSharedSite } from '../../test/support/costly/site.ts';
import { Tenant } from '../../test/support/costly/tenant.ts';
import { formatFixed, formatWhole, percentile } from '../../test/support/statistics.ts';
import { resetPeak, usageOf } from '../process-usage.ts';
import type { Attack } from './attacks.ts';
import type { QuietReads } from './quiet-client.ts';

export const attackColumns = [
  'attack',
  'at',
  'p99 alone',
  'p99 beside',
  'ratio',
  'slowest',
  'failed',
  'peak memory',
  'what the attacker did',
];

/** Returns a row of the table. `args` are options of the servers. */
export async function measureAttack({ name, at, prepare }: Attack, seconds: number, args: readonly string[]) {
  await using site = await startSharedSite(...args);
  await using worker = new Worker(new URL('quiet-client.ts', import.meta.url));
  const quiet = await site.addTeam('quiet');
  const path = `/${site.bucket}/small`;
  await quiet.ask({ method: 'PUT', path, body: randomBytes(4 * KiB) });
  const read = async (forSeconds: number) => {
    const { endpoint, pid } = site.servers()[at];
    await resetPeak(pid);
    worker.postMessage({ endpoint, key: quiet.key, path, seconds: forSeconds } satisfies QuietReads);
    const [tookMs] = (await once(worker, 'message')) as [number[]];
    return { tookMs, p99Ms: percentile(tookMs, 0.99), ...(await usageOf(pid)) };
  };
  // Code that is not compiled yet would raise the time alone, and so flatter the ratio.
  const warming = new Tenant(site.servers()[at].endpoint, quiet.key);
  for (let count = 0; count < 500; count++) await warming.ask({ method: 'GET', path });
  await read(1);
  const alone = await read(seconds / 2);
  if (!alone.tookMs.every(Number.isFinite)) throw new Error('reads of the quiet team have failed without an attack');
  const run = await prepare(site);
  const end = new AbortController();
  setMaxListeners(0, end.signal);
  const [beside, effect] = await Promise.all([read(seconds).finally(() => end.abort()), run(end.signal)]);
  return [
    `\`${name}\``,
    at,
    `${formatFixed(alone.p99Ms, 1)} ms`,
    `${formatFixed(beside.p99Ms, 1)} ms`,
    formatFixed(beside.p99Ms / alone.p99Ms, 1),
    `${formatWhole(percentile(beside.tookMs, 1))} ms`,
    String(beside.tookMs.filter((ms) => !Number.isFinite(ms)).length),
    `${formatWhole(alone.peakRssMiB)} → ${formatWhole(beside.peakRssMiB)} MiB`,
    effect,
  ];
}
