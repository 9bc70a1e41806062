/** How `copyset dev --sites` starts, loses a site, and starts again. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { parseExposition } from '../../../planner/exposition.ts';
import { S3Client } from '../../support/client.ts';
import { CopysetProgram, type DevProcess, type Ready, startDev, whenReady } from '../../support/dev-process.ts';
import { runCommand } from '../../support/run-command.ts';

type Site = { readonly name: string; readonly endpoint: string; readonly dir: string; readonly pid: number };
type GroupReady = Ready & { readonly bucket: string; readonly sites: readonly [Site, Site] };

const content = Buffer.from('weights');
const patiently = { timeout: 30_000, interval: 250 };
let directory: string;

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'copyset-sites-'));
});

afterEach(() => rm(directory, { recursive: true, maxRetries: 5 }));

async function expectAtReplica({ ready }: DevProcess, key: string): Promise<void> {
  const { bucket, sites } = ready as GroupReady;
  using client = new S3Client({ ...ready, endpoint: sites[1].endpoint });
  await expect.poll(async () => (await client.get(bucket, key))?.body, patiently).toEqual(content);
}

test('a site can be killed and started alone, and a later start rebuilds a site that was deleted', async () => {
  await using first = await startDev(directory, '--sites', '2');
  const { bucket, sites, endpoint, metrics } = first.ready as GroupReady;
  const replica = sites[1];
  expect(sites).toEqual([
    { name: 'a', endpoint, dir: join(directory, 'sites/a'), pid: expect.any(Number) },
    { name: 'b', endpoint: expect.any(String), dir: join(directory, 'sites/b'), pid: expect.any(Number) },
  ]);
  expect((await runCommand(['bucket', 'ls', '--dir', replica.dir])).lines).toMatchObject([{ sites: ['a', 'b'] }]);

  process.kill(replica.pid, 'SIGKILL');
  using home = new S3Client(first.ready);
  await home.put(bucket, 'late', content);
  await expect.poll(() => first.out).toContain('"event":"down","name":"b"');
  await expect
    .poll(() => runCommand(['status', '--dir', directory]), patiently)
    .toMatchObject({ code: 3, last: { safety: 'degraded', problems: [expect.stringContaining('site b')] } });
  const samples = async () => parseExposition(await (await fetch(`${metrics}/metrics`)).text());
  const pending = async () => (await samples()).filter(({ name }) => name === 'copyset_link_pending_bytes');
  await expect.poll(pending, patiently).toMatchObject([{ value: content.length }]);

  await using alone = await whenReady(new CopysetProgram(['dev', '--json', '--dir', replica.dir]));
  expect(alone.ready).toMatchObject({ endpoint: replica.endpoint, accessKeyId: first.ready.accessKeyId });
  await expectAtReplica(first, 'late');
  expect(await Promise.all([alone.end(), first.end()])).toEqual([0, 0]);

  await rm(replica.dir, { recursive: true });
  await using second = await startDev(directory, '--sites', '2');
  await expectAtReplica(second, 'late');
  expect(await second.end()).toBe(0);
});

test.each([
  [['--sites', '9'], 'at most 8 sites'],
  [['--sites', '2', '--nodes', '2'], 'cannot be combined'],
  [['--sites', '2', '--volumes', '/a,/b'], 'volumes must be a number'],
])('%j is refused', async (args, text) => {
  const refusal = { code: 2, err: expect.stringContaining(text) as unknown };
  expect(await runCommand(['dev', '--dir', directory, ...args])).toMatchObject(refusal);
});
