/**
 * Compares a bucket whose only copy is in a storage engine with the same engine used directly: `npm run bench --
 * engines [--quick] [--repeats N] [--only NAME,...] [--write]`. One engine runs at a time. Copyset and direct access
 * take turns, so that other load on the machine affects them alike.
 */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { KiB, MiB } from '../../src/base/units.ts';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import type { AdminService } from '../../src/clients/admin/contract.ts';
import { S3Client } from '../../test/support/client.ts';
import { startDev } from '../../test/support/dev-process.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { accessTo, compareLoad, type Effort, type Load } from '../object-rates.ts';
import { writeResult } from '../results-file.ts';
import { type RunningStorage, storageEngines } from './storage-engines.ts';

/** A round lasts several seconds, because shorter ones differ too much. */
const loads: readonly Load[] = [
  { name: '4 KiB', bytes: 4 * KiB, objects: 400, warmUpObjects: 3000, atOnce: 8 },
  { name: '1 MiB', bytes: MiB, objects: 150, warmUpObjects: 1000, atOnce: 4 },
  { name: '64 MiB', bytes: 64 * MiB, objects: 8, warmUpObjects: 4, atOnce: 2 },
];

/** The share of the objects in a quick run, which only shows that it works. */
const quickShare = 1 / 16;

async function place(admin: AdminService, bucket: string, kind: string): Promise<void> {
  for await (const { state, error } of admin.placeBucket({ bucket, placement: `${kind}=1`, copies: 1, force: true }))
    if (state === 'failed') throw new Error(error);
}

async function compare({ direct, volume }: RunningStorage, store: string, effort: Effort): Promise<string[][]> {
  await using dev = await startDev(store, '--replicas', '1', '--volumes', '1', '--lost-after', '10min');
  using client = new S3Client(dev.ready);
  const admin = connectAdmin(store);
  const [bucket, kind] = ['bench', 'engine'];
  await admin.addVolume({ path: volume, kind, allowUnbalanced: true });
  await client.createBucket(bucket);
  await place(admin, bucket, kind);
  const rows: string[][] = [];
  for (const load of loads) {
    const measured = await compareLoad({ ours: accessTo(client, bucket), other: direct }, load, effort);
    for (const row of measured) console.error(`  ${row.join(', ')}`);
    rows.push(...measured);
  }
  return rows;
}

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    write: { type: 'boolean', default: false },
    repeats: { type: 'string', default: '7' },
    only: { type: 'string', default: Object.keys(storageEngines).join() },
  },
});
const effort = values.quick ? { repeats: 1, share: quickShare } : { repeats: Number(values.repeats), share: 1 };
const rows: string[][] = [];
for (const name of values.only.split(',')) {
  const engine = storageEngines[name];
  const missing = engine === undefined ? 'there is no such engine' : await engine.whyMissing();
  console.error(missing === undefined ? `Measuring ${name}` : `Without ${name}: ${missing}`);
  if (engine === undefined || missing !== undefined) continue;
  await using cleanUp = new AsyncDisposableStack();
  const folder = await mkdtemp(join(tmpdir(), 'copyset-bench-engines-'));
  cleanUp.defer(() => rm(folder, { recursive: true }));
  const running = await engine.start(folder);
  cleanUp.defer(() => running.stop());
  const share = Math.min(effort.share, engine.maxShare ?? 1);
  for (const row of await compare(running, join(folder, 'store'), { ...effort, share })) rows.push([name, ...row]);
}
const result = markdownTable(['engine', 'request', 'Copyset', 'direct', 'ratio (least .. most)'], rows);
console.log(result);
if (values.write) await writeResult('engines', result);
