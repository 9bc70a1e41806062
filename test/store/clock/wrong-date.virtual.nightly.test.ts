/** A single server that starts with a date that is a year off. */

import { mkdir, mkdtemp, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { hourMs } from '../../../src/base/units.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { hookArn } from '../../features/events/receiver.ts';
import { followAdvice, remedyByHand, untilReported } from '../../support/advice.ts';
import { S3Client } from '../../support/client.ts';
import { type DevProcess, startDev } from '../../support/dev-process.ts';
import { issueCodesIn } from '../../support/exported-issues.ts';
import { runHere } from '../../support/run-command.ts';
import { whole } from '../../support/whole.ts';
import { bucket, configure, countDated, createDatedBucket, runPass, waiting, writeDated } from './dated-objects.ts';
import { WallClock } from './wall-clock.ts';

const yearHours = 365 * 24;
/** The receiver does not exist, so events keep waiting. */
const webhook = ['--webhooks', 'hook=http://127.0.0.1:1'];
const notification = `<NotificationConfiguration><QueueConfiguration><Queue>${hookArn}</Queue>
  <Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>`;

async function newServer() {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-date-'));
  const [directory, clock] = [join(folder, 'store'), new WallClock()];
  let running: { dev: DevProcess; client: S3Client } | undefined;
  const stop = async () => {
    running?.client[Symbol.dispose]();
    await running?.dev.end();
  };
  onTestFinished(() => stop().then(() => rm(folder, { recursive: true, force: true })));
  const startAt = async (aheadHours: number, args = webhook) => {
    await stop();
    clock.set(aheadHours);
    const dev = await startDev(directory, ...args);
    running = { dev, client: new S3Client(dev.ready) };
    return { client: running.client, status: () => dev.status(), metrics: dev.ready.metrics };
  };
  return { folder, directory, clock, startAt };
}

test('a year ahead ends nothing until it is confirmed, and a year back makes nothing expire early', async () => {
  const { directory, clock, startAt } = await newServer();
  const today = new Date().toISOString().slice(0, 10);
  const first = await startAt(0);
  await createDatedBucket(first.client);
  await configure(first.client, 'notification', notification);
  const retained = await writeDated(first.client, 'right');

  const back = await startAt(-yearHours);
  const backdated = await writeDated(back.client, 'back');
  await remedyByHand('clock.behind', directory, () => clock.set(0));
  await runPass(back.client, back.status);
  expect(await countDated(back.client)).toEqual({ objects: 2, versions: 4, uploads: 2 });
  expect((await back.client.ask({ method: 'DELETE', target: backdated })).status).toBe(403);

  const { client, status, metrics } = await startAt(yearHours);
  const { commands } = await untilReported('clock.ahead', directory);
  expect(commands).toEqual([{ line: 'copyset clock confirm DATE' }]);
  await runPass(client, status);
  expect(await countDated(client)).toEqual({ objects: 2, versions: 4, uploads: 2 });
  expect((await client.ask({ method: 'DELETE', target: retained })).status).toBe(403);
  await client.put(bucket, 'ahead', Buffer.from('requests continue'));
  expect((await fetch(`${metrics}/readyz`)).status).toBe(200);
  expect(await status()).toMatchObject({ safety: whole, webhooks: [{ dropped: 0 }] });
  expect(issueCodesIn(await (await fetch(`${metrics}/metrics`)).text())).toContain('clock.ahead');
  expect(await runHere('clock', 'confirm', today, '--dir', directory)).toMatchObject({
    err: expect.stringContaining('The date was not confirmed'),
  });

  const nextYear = new Date(Date.parse(today) + yearHours * 3_600_000).toISOString().slice(0, 10);
  await followAdvice('clock.ahead', directory, { fill: { DATE: nextYear } });
  await expect.poll(() => countDated(client), waiting).toEqual({ objects: 1, versions: 3, uploads: 0 });

  // The confirmation was a mistake, so the right date now looks a year behind.
  clock.set(0);
  await followAdvice('clock.behind', directory, { fill: { DATE: today } });
  await client.put(bucket, 'ahead', Buffer.from('corrected'));
  const latest = await client.get(bucket, 'ahead');
  expect(latest?.body.toString()).toBe('corrected');
  expect(Math.abs(Date.parse(latest?.headers['last-modified'] ?? '') - Date.now())).toBeLessThan(600_000);
});

test('backups continue after a date in the future, and their age is right while they fail', async () => {
  const { folder, directory, startAt } = await newServer();
  const [target, key] = [join(folder, 'backups'), join(folder, 'key')];
  await mkdir(target);
  await runHere('backup', 'create-key', key);
  let metricsUrl = '';
  const startWithBackups = async (aheadHours: number) => {
    const args = ['--volumes', '1', '--backup-url', target, '--backup-key-file', key];
    const { status, metrics } = await startAt(aheadHours, args);
    metricsUrl = `${metrics}/metrics`;
    return async () => (await status()).backups?.backup;
  };
  const hoursAgo = (ms = 0) => Math.round((Date.now() - ms) / hourMs);
  const backUpAt = async (aheadHours: number) => {
    const backup = await startWithBackups(aheadHours);
    await expect.poll(async () => Math.abs(hoursAgo((await backup())?.lastGoodMs)), waiting).toBe(0);
  };
  await backUpAt(0);
  await backUpAt(yearHours);
  await backUpAt(24);
  const { snapshots } = await connectAdmin(directory).listBackups({});
  expect(new Set(snapshots.map(({ atMs }) => hoursAgo(atMs)))).toEqual(new Set([24, 0]));

  await backUpAt(yearHours);
  await rename(target, `${target} unmounted`);
  const backup = await startWithBackups(72);
  await expect.poll(backup, waiting).toMatchObject({ error: expect.any(String), isOverdue: true });
  expect(hoursAgo((await backup())?.lastGoodMs)).toBe(48);
  expect(issueCodesIn(await (await fetch(metricsUrl)).text())).toContain('backup.failed');
});
