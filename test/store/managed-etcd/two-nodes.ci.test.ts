/** A site of two nodes has every acknowledged commit on both. */
import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { expectDiagnosis } from '../../support/advice.ts';
import { type Machine, ManagedSite } from './managed-site.ts';
import { etcdOf, untilVoters } from './members-support.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';
import { expectObject, patience, put, startNodes, untilStatusFails } from './recovery.ts';

skipWithoutEtcd();

/** Cuts off the member's log after the last entry with this text, as a power cut does before the next sync. */
async function endLogAfter(machine: Machine, text: string): Promise<void> {
  const folder = join(machine.directory, (await machine.file()).member?.folder ?? '', 'member/wal');
  const path = join(folder, (await readdir(folder)).find((name) => name.endsWith('.wal')) ?? '');
  const log = await readFile(path);
  let end = 0;
  for (const found = log.lastIndexOf(text); end <= found;) end += 8 + Math.ceil(log.readUInt32LE(end) / 8) * 8;
  expect(end).toBeGreaterThan(0);
  // The next record is torn: it has a length, but no content.
  log.fill(0, end).writeUInt32LE(1024, end);
  await writeFile(path, log);
}

test('the loss of the first system disk loses nothing, not even a write whose commit the survivor has not heard of', {
  timeout: 300_000,
}, async () => {
  await using site = await ManagedSite.create();
  const [a, b] = [site.machine('a'), site.machine('b')];
  await startNodes(site, 'a', 'b');
  const keys = Array.from({ length: 50 }, (_, at) => `acknowledged-${at}`);
  for (const key of keys.slice(0, -1)) await put(a, key);
  expect(await a.status()).toMatchObject({ hasSingleCopy: false });
  const database = join(b.directory, (await b.file()).member?.folder ?? '', 'member/snap/db');
  const etcd = etcdOf(b);
  process.kill(etcd, 'SIGSTOP');
  const beforeLastWrite = await readFile(database);
  process.kill(etcd, 'SIGCONT');
  await put(a, 'acknowledged-49');
  await Promise.all([a.stop('SIGKILL'), b.stop('SIGKILL')]);
  await expect.poll(() => readFile(`/proc/${etcd}/cmdline`, 'utf8').catch(() => ''), patience).toBe('');
  await rm(a.directory, { recursive: true, maxRetries: 10 });
  await writeFile(database, beforeLastWrite);
  await endLogAfter(b, 'acknowledged-49');

  b.launch();
  await untilStatusFails(b, 'copyset catalog recover');
  const steps = await expectDiagnosis('majority_lost', b.directory);
  expect(steps.at(-1)?.command).toBe(`copyset catalog replace-etcd --lost a --dir ${b.directory}`);
  expect(steps.at(-1)?.loses).toBe('objects that were only on lost disks');
  const { mayBeLost } = await b.json('catalog', 'replace-etcd', '--lost', 'a', '--yes');
  expect(mayBeLost).toContain('every change that was acknowledged');
  expect((await b.run('ls', 's3://data/acknowledged-49')).out).toContain('acknowledged-49');
  for (const key of keys) await expectObject(b, key);

  expect((await b.status()).summary).toContain('The catalog was recovered');
  await b.json('catalog', 'accept-old', '--yes');
  await site.invite(b);
  await site.join('a');
  await untilVoters(b, 'a b');
  await put(a, 'after');
  await expectObject(a, 'acknowledged-49');
});
