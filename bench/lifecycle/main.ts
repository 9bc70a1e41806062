/**
 * Measures lifecycle passes over a large bucket: `npm run bench -- lifecycle [--objects N] [--write]`. The first pass
 * finds nothing to delete, and the second one deletes everything. A listing of the same bucket is the comparison.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { systemClock } from '../../src/base/clock.ts';
import { systemRandom } from '../../src/base/random.ts';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import { openS3Client } from '../../src/clients/s3/open-s3-client.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { fillCatalog } from '../catalog/fill.ts';
import { topFolder } from '../catalog/keys.ts';
import { optionsOrExit, wholeNumber } from '../command-line.ts';
import { bucket } from '../load/endpoint.ts';
import { resetPeak, usageOf } from '../process-usage.ts';
import { writeResult } from '../results-file.ts';
import { formatWhole } from '../statistics.ts';
import { startCopyset } from '../targets/copyset.ts';

const { objects, write } = optionsOrExit((args) => {
  const options = { objects: { type: 'string' }, write: { type: 'boolean' } } as const;
  const { values } = parseArgs({ args: [...args], options });
  return { objects: wholeNumber('--objects', Number(values.objects ?? 1_000_000)), write: values.write };
});

const copies = 3;

async function start(directory: string) {
  const running = await startCopyset(directory, { copies, flags: ['--memory-bytes', '512MiB'] });
  const { endpoint, pid } = running;
  const url = `http://${endpoint.host}:${endpoint.port}`;
  const client = openS3Client({ endpoint: url, credentials: endpoint, clock: systemClock, random: systemRandom });
  const close = () => {
    client.close();
    return running.stop();
  };
  return { client, pid, admin: connectAdmin(directory), [Symbol.asyncDispose]: close };
}

type Server = Awaited<ReturnType<typeof start>>;

async function countObjects({ client }: Server): Promise<number> {
  let count = 0;
  for await (const page of client.list(bucket, { prefix: topFolder })) count += page.objects.length;
  return count;
}

/** Sets a rule, and waits for the end of a pass that has expired this many objects. */
async function pass({ client, admin }: Server, date: string, expired: number): Promise<void> {
  const rule = `<Prefix>${topFolder}</Prefix><Status>Enabled</Status><Expiration><Date>${date}</Date></Expiration>`;
  await client.putBucketSetting(
    bucket,
    'lifecycle',
    `<LifecycleConfiguration><Rule>${rule}</Rule></LifecycleConfiguration>`,
  );
  for (; ; await systemClock.sleep(500)) {
    const [status] = (await admin.status({})).lifecycle ?? [];
    if (status?.problem !== undefined) throw new Error(status.problem);
    if (status?.state === 'done' && status.expiredVersions === expired) return;
  }
}

async function measure({ pid }: Server, what: string, work: () => Promise<unknown>): Promise<string[]> {
  console.error(what);
  await resetPeak(pid);
  const [before, startedMs] = [await usageOf(pid), performance.now()];
  await work();
  const [after, seconds] = [await usageOf(pid), (performance.now() - startedMs) / 1000];
  const cpuUs = (1e6 * (after.cpuSeconds - before.cpuSeconds)) / objects;
  return [what, `${formatWhole(seconds)} s`, `${formatWhole(cpuUs)} us`, `${formatWhole(after.peakRssMiB)} MiB`];
}

const folder = await mkdtemp(join(tmpdir(), 'copyset-lifecycle-'));
try {
  const directory = join(folder, 'store');
  {
    await using first = await start(directory);
    await first.client.put({ bucket, key: 'kept' }, new Uint8Array(1));
  }
  await fillCatalog(directory, {
    from: 0,
    to: objects,
    copies,
    isBatched: true,
    print: console.error,
    signal: new AbortController().signal,
  });
  await using server = await start(directory);
  const rows = [
    await measure(server, 'ListObjectsV2, for comparison', () => countObjects(server)),
    await measure(server, 'a pass that deletes nothing', () => pass(server, '2999-01-01', 0)),
    await measure(server, 'a pass that deletes everything', () => pass(server, '2000-01-01', objects)),
  ];
  if ((await countObjects(server)) > 0) throw new Error('objects are left');
  const head = [`${formatWhole(objects)} objects`, 'duration', 'CPU per object', 'peak RSS (budget: 512 MiB)'];
  const table = markdownTable(head, rows);
  console.log(table);
  if (write) await writeResult('lifecycle', table);
} finally {
  await rm(folder, { recursive: true, force: true });
}
