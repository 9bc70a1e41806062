/** Real servers on file systems that are frozen or full. */
import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { beforeEach, expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { readSiteFile } from '../../../src/store/startup/site/site-file.ts';
import { expectDiagnosis, remedyByHand, untilReported } from '../../support/advice.ts';
import { S3Client } from '../../support/client.ts';
import { CopysetProgram, launchDev, whenReady } from '../../support/dev-process.ts';
import { issueCodesIn } from '../../support/exported-issues.ts';
import { PrivateDisks, whyNoPrivateDisks } from '../../support/private-disks.ts';
import { type Machine, ManagedSite, runHere } from './managed-site.ts';
import { bucket, clientOf, fillCatalog, untilVoters } from './members-support.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';

skipWithoutEtcd();
beforeEach(({ skip }) => skip(whyNoPrivateDisks !== undefined, `skipped: ${whyNoPrivateDisks}`));

const slow = { timeout: 600_000 };
const patience = { timeout: 60_000, interval: 500 };
const body = randomBytes(MiB);

/** Starts the nodes a and b, and then `third`, which sees the private disks. */
async function startThree(site: ManagedSite, third: Machine, disks: PrivateDisks): Promise<Machine> {
  const a = await site.init('a');
  await site.join('b');
  const join = new CopysetProgram(['node', 'join', site.invitation, ...third.flags, '--dir', third.directory], disks);
  expect(await join.ended, join.err).toBe(0);
  await third.start([], disks);
  await untilVoters(a, 'a b c');
  return a;
}

test('with 3+3, writes continue while the disks of one node are frozen', slow, async () => {
  await using site = await ManagedSite.create();
  await using disks = new PrivateDisks();
  const c = site.machine('c');
  for (const path of c.volumes) await disks.mount(path, 256);
  const a = await startThree(site, c, disks);
  await a.json('bucket', 'create', bucket, '--erasure', '3+3');
  for (const path of c.volumes) await disks.freeze(path);
  await clientOf(site, a).put(bucket, 'first', body);
  await clientOf(site, c).put(bucket, 'second', body.subarray(1));
  for (const machine of [a, c]) {
    const { out } = await machine.run('status');
    expect(out).toContain('its writes make no progress');
    expect(out).not.toContain('Writes continue if any one node fails');
  }
  await remedyByHand('volume.offline', a.directory, () => Promise.all(c.volumes.map((path) => disks.thaw(path))));
  await expect.poll(async () => (await a.status()).underReplicatedBlocks, patience).toBe(0);
  await site.machine('b').stop();
  expect((await clientOf(site, c).get(bucket, 'first'))?.body.equals(body)).toBe(true);
});

test('a single server starts beside a frozen disk, and reads when all are frozen while it is idle', slow, async () => {
  await using site = await ManagedSite.create({ disks: 4 });
  await using servers = new AsyncDisposableStack();
  await using disks = new PrivateDisks();
  const machine = site.machine('a');
  const { directory, volumes } = machine;
  const [first = ''] = volumes;
  for (const path of volumes) await disks.mount(path, 256);
  const flags = ['--volumes', volumes.join(), '--lost-after', '10min'];
  const start = async () => servers.use(await whenReady(launchDev(directory, flags, disks)));
  const states = async () => (await machine.status()).volumes.map(({ state }) => state).join();
  const before = await start();
  await machine.json('bucket', 'create', bucket, '--erasure', '2+2');
  await new S3Client(before.ready).put(bucket, 'key', body);
  await before.end();
  await disks.freeze(first);
  const client = new S3Client((await start()).ready);
  await remedyByHand('volume.offline', directory, () => disks.thaw(first));
  await expect.poll(async () => (await machine.status()).problems, patience).toEqual([]);

  for (const path of volumes) await disks.freeze(path);
  await expect.poll(states, patience).toBe('suspect,suspect,suspect,suspect');
  expect((await machine.status()).safety).toBe('degraded');
  expect((await client.get(bucket, 'key'))?.body.equals(body)).toBe(true);
  for (const path of volumes) await disks.thaw(path);
  await expect.poll(async () => (await machine.status()).problems, patience).toEqual([]);
  await client.put(bucket, 'later', body.subarray(1));
});

test('a running node repairs its site.json', slow, async () => {
  await using site = await ManagedSite.create();
  const a = await site.init('a');
  await expect.poll(async () => (await a.file()).changeCount, patience).toBeDefined();
  const { member } = await a.file();
  await writeFile(`${a.directory}/site.json`, 'damaged');
  await expect.poll(() => a.file(), patience).toMatchObject({ member });
});

test('a full system disk is announced, is named as the cause, and keeps its member of etcd', slow, async () => {
  await using site = await ManagedSite.create({ disks: 1, serve: ['--node-lost-after', '10s'] });
  await using disks = new PrivateDisks();
  const c = site.machine('c');
  await disks.mount(c.directory, 512);
  const a = await startThree(site, c, disks);
  const directory = disks.inside(c.directory);
  const { member } = await readSiteFile(directory);
  await disks.fill(c.directory, 100 * MiB);
  const { metrics } = await connectAdmin(directory).status();
  expect(issueCodesIn(await (await fetch(new URL('/metrics', metrics))).text())).toContain('node.system_disk_low');
  await remedyByHand('node.system_disk_low', a.directory, () => disks.empty(c.directory));

  await disks.fill(c.directory);
  // A commit can fail when the member ends.
  await expect.poll(() => fillCatalog(a, 2 * MiB), patience).toBeUndefined();
  expect((await untilReported('catalog.member_down', a.directory)).message).toContain('system disk');
  await disks.fill(c.directory);
  const backups = connectAdmin(directory).listBackups({ url: `${site.root}/backups`, secret: '0'.repeat(64) });
  await expect(backups).rejects.toMatchObject({ code: 'disk.full' });
  await c.stop();
  await c.start([], { under: [...disks.under, 'sh', '-c', 'exec "$@" 2>/dev/full', 'sh'] });
  // Whenever etcd ends, it may release the 61 MiB that it has allocated for its next log file.
  const diagnose = async () => {
    await disks.fill(c.directory);
    return (await runHere('doctor', '--dir', directory)).out;
  };
  await expect.poll(diagnose, patience).toMatch(/"problem".*The system disk, .* is full/);

  await site.machine('b').stop();
  await expect.poll(async () => (await a.run('status')).err, patience).toMatch(/system disk of node c, .* is full/);
  expect((await a.run('scrub')).err).toMatch(/system disk of node c, .* is full/);
  expect(await expectDiagnosis('waiting', a.directory)).toMatchObject([{ text: expect.stringContaining('that disk') }]);
  await site.machine('b').start();
  await remedyByHand('node.system_disk_full', a.directory, () => disks.empty(c.directory));
  await untilVoters(a, 'a b c');
  expect({ ...(await readSiteFile(directory)).member, ages: member?.ages }).toEqual(member);
});
