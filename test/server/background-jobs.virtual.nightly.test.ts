/** Tests the runner of background jobs in a whole server. */

import { rm, writeFile } from 'node:fs/promises';
import { expect, onTestFinished, test } from 'vitest';
import { systemRandom } from '../../src/base/random.ts';
import { newId } from '../../src/contracts/storage/ids.ts';
import { missingMark } from '../../src/store/catalog/history.ts';
import { attachmentKey } from '../../src/store/catalog/records/attachment.ts';
import { startEtcd } from '../../tools/engines/etcd.ts';
import { notifying, Receiver } from '../features/events/receiver.ts';
import { ServedSite } from '../store/cluster/served-site.ts';
import { testFolder } from '../store/encryption/support.ts';
import { remedyByHand, untilReported } from '../support/advice.ts';
import { startJoinedSites, TestSite } from '../support/joined-sites.ts';
import { withCatalog } from '../support/stopped-catalog.ts';
import { testCertificate } from '../support/test-certificate.ts';
import { TestEdge } from '../support/test-edge.ts';
import { leap } from '../virtual/scheduler.ts';

const patiently = { timeout: 30_000 };

test('a job that keeps failing is in the status and the metrics until it recovers', async () => {
  const path = await testFolder();
  await writeFile(path('cert'), testCertificate.cert);
  await writeFile(path('key'), testCertificate.key);
  await using site = await TestSite.start('a', { tlsCert: path('cert'), tlsKey: path('key') });
  const url = new URL('/metrics', (await site.admin.status()).metrics);
  const samples = async () => (await (await fetch(url)).text()).match(/^copyset_issue.*"job.failing".*/gm);
  await rm(path('key'));
  await expect.poll(() => site.log.join(), patiently).toContain('certificate of the S3 API');
  expect(await samples()).toBeNull();

  leap(60_000);
  const sample = 'copyset_issue{background_job="certificate of the S3 API",code="job.failing",severity="warning"} 1';
  await expect.poll(samples, patiently).toContain(sample);
  const { message } = await remedyByHand('job.failing', site.directory, () =>
    writeFile(path('key'), testCertificate.key),
  );
  expect(message).toContain('"certificate of the S3 API" keeps failing: cannot read ');
  expect(message).toContain(path('key'));
  expect(await samples()).toBeNull();
});

test('an edge reports its own failing job', async () => {
  const pem = (await testFolder())('edge.pem');
  await writeFile(pem, `${testCertificate.cert}\n${testCertificate.key}`);
  await using site = await TestSite.start('a');
  await site.client().createBucket({ Bucket: 'models' });
  await using edge = await TestEdge.start(site.admin, 'paris', ['models'], { tls: { cert: pem, key: pem } });
  await rm(pem);
  const job = 'certificate of the S3 API';
  await expect.poll(() => edge.log.join(), patiently).toContain(job);
  leap(60_000);
  const read = () => edge.status.issues?.filter(({ code }) => code === 'job.failing');
  await expect.poll(read, patiently).toMatchObject([{ about: { job }, message: expect.stringContaining(pem) }]);
});

test('a node reports the failing job of another node', async () => {
  const etcd = await startEtcd();
  onTestFinished(() => etcd.stop());
  await using site = await ServedSite.create(`etcd://${etcd.endpoint}/copyset`);
  const pem = `${site.folder}/admin.pem`;
  await writeFile(pem, `${testCertificate.cert}\n${testCertificate.key}`);
  await site.start('a', { args: ['--admin-tls-cert', pem, '--admin-tls-key', pem] });
  await rm(pem);
  const other = await site.start('b');
  const read = async () => (await other.status()).issues?.filter(({ code }) => code === 'job.failing');
  await expect
    .poll(read, { timeout: 120_000, interval: 2_000 })
    .toMatchObject([{ about: { node: 'a' }, message: expect.stringContaining(pem) }]);
});

test('a site reports that it cannot copy the targets and edges of another one', async () => {
  await using sites = await startJoinedSites(['a', 'b']);
  await sites.b.stop();
  const damaged = { key: attachmentKey(newId<string>(systemRandom)), value: Uint8Array.of(0) };
  await withCatalog(sites.b.directory, (kv) => kv.commit({ put: [damaged] }));
  await sites.b.start();
  const read = async () => (await sites.a.admin.status()).issues?.filter(({ code }) => code === 'job.failing');
  await expect
    .poll(read, { timeout: 120_000, interval: 2_000 })
    .toMatchObject([{ message: expect.stringContaining('Cannot copy the targets and edges of site b') }]);
});

test('events wait until the operator has accepted an old catalog', async () => {
  await using receiver = await Receiver.start();
  await using site = await TestSite.start('a', receiver.settings);
  await site.client().createBucket({ Bucket: 'models' });
  await site.client().putBucketNotificationConfiguration(notifying('models'));
  await site.stop();
  const mark = { writer: newId<string>(systemRandom), count: 1, atMs: Date.now() };
  await withCatalog(site.directory, (kv) => kv.commit({ put: [missingMark(mark)] }));
  await site.start();
  for (const Key of ['a', 'b', 'c']) await site.client().putObject({ Bucket: 'models', Key, Body: 'x' });
  // The queue is counted once a second, so the delivery has run several times by then.
  await expect
    .poll(async () => (await site.admin.status()).webhooks?.[0]?.waiting, patiently)
    .toBeGreaterThanOrEqual(3);
  leap(60_000);
  expect((await untilReported('webhook.behind', site.directory)).message).toContain('the catalog is old');
  expect(receiver.lines).toEqual([]);
  await site.admin.acceptOldCatalog({});
  await expect.poll(() => receiver.lines, patiently).toHaveLength(3);
});
