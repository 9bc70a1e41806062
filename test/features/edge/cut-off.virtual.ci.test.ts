/** An edge that cannot show that it is current serves no strangers, and grants no lock. */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { S3Client } from '../../support/client.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { download, TestEdge } from '../../support/test-edge.ts';
import { leap } from '../../virtual/scheduler.ts';
import { allow, configPath, model, publicPolicy, secretModel, tokenOf } from '../hub/read-requests.ts';
import { storeRepository } from '../hub/stored-repository.ts';

const [Bucket, hourMs] = ['bucket', 3_600_000];
const listing = { Effect: 'Allow', Action: 's3:ListBucket', Resource: 'arn:aws:s3:::bucket' };

async function publish(site: TestSite): Promise<void> {
  const s3 = site.client();
  await s3.createBucket({ Bucket });
  await s3.putObject({ Bucket, Key: 'key', Body: 'public' });
  await storeRepository(s3, model, { 'config.json': '{}' });
  await storeRepository(s3, secretModel, { file: 'secret' });
  await s3.putBucketPolicy({ Bucket, Policy: publicPolicy(allow('s3:GetObject', '*'), listing) });
}

async function statusesOfStranger(edge: TestEdge): Promise<number[]> {
  const paths = ['/bucket/key', '/bucket', `/_hf/bucket${configPath}`];
  return await Promise.all(paths.map(async (path) => (await fetch(edge.status.endpoint + path)).status));
}

test('after a day it serves only its own key, also after a restart, unless its option allows more', async () => {
  await using site = await TestSite.start('main');
  await publish(site);
  await using edge = await TestEdge.start(site.admin, 'near', [Bucket]);
  expect(await edge.run('warmup', 's3://bucket/')).toMatchObject({ code: 0 });
  const restartAfter = async (ms: number) => {
    await edge.stop();
    leap(ms);
    await edge.restart();
  };
  await site.stop();

  await restartAfter(23 * hourMs);
  expect(await statusesOfStranger(edge)).toEqual([200, 200, 200]);
  expect(await (await fetch(`${edge.status.endpoint}/bucket`)).text()).not.toContain('secret');
  expect((await fetch(`${edge.status.endpoint}/bucket/private/models/team/secret/.hub/repository.json`)).status).toBe(
    403,
  );
  await restartAfter(2 * hourMs);
  expect(await statusesOfStranger(edge)).toEqual([503, 503, 503]);
  expect(edge.status.problems.join()).toContain('--public-max-age');
  expect(String(await download(edge.client(), Bucket, 'key'))).toBe('public');
  const { accessKeyId, secretAccessKey } = edge.grant;
  const headers = { authorization: `Bearer ${tokenOf({ accessKeyId, secretAccessKey })}` };
  expect((await fetch(`${edge.status.endpoint}/_hf/bucket${configPath}`, { headers })).status).toBe(200);

  await edge.restart({ publicMaxAgeMs: 48 * hourMs });
  expect(await statusesOfStranger(edge)).toEqual([200, 200, 200]);
});

test('a running edge stops serving strangers, and serves them again when the link returns', async () => {
  await using site = await TestSite.start('main');
  await publish(site);
  await using edge = await TestEdge.start(site.admin, 'near', [Bucket], { publicMaxAgeMs: 60_000 });
  expect(await statusesOfStranger(edge)).toEqual([200, 200, 200]);
  edge.link.cut('reset');
  await sleep(61_000);
  expect(await statusesOfStranger(edge)).toEqual([503, 503, 503]);
  edge.link.heal();
  await expect.poll(() => statusesOfStranger(edge), { timeout: 60_000 }).toEqual([200, 200, 200]);
});

test('an edge grants no lock until the changes that fill its link have arrived', async () => {
  await using site = await TestSite.start('main');
  await publish(site);
  const policy = JSON.stringify({
    Version: '2012-10-17',
    Statement: [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }],
  });
  const { accessKeyId, secretAccessKey } = await site.admin.createKey({ name: 'job', policy });
  await using edge = await TestEdge.start(site.admin, 'near', [Bucket]);
  using client = new S3Client({ endpoint: edge.status.endpoint, accessKeyId, secretAccessKey });
  const ask = (name: string) => client.ask({ method: 'POST', target: `/${Bucket}/${name}?copyset-lock=` });
  expect((await ask('before')).status).toBe(200);

  const { quality } = edge.link;
  edge.link.quality = { ...quality, bytesPerSecond: 8_000 };
  const s3 = site.client();
  const put = () => s3.putObject({ Bucket, Key: randomBytes(500).toString('hex'), Body: randomBytes(2_000) });
  for (let round = 0; round < 10; round++) await Promise.all(Array.from({ length: 20 }, put));
  await s3.putObject({ Bucket, Key: 'key', Body: 'changed' });
  const refusal = await ask('behind');
  expect([refusal.status, String(refusal.body)]).toEqual([503, expect.stringContaining('has yet to catch up')]);

  edge.link.quality = quality;
  await expect.poll(async () => (await ask('after')).status, { timeout: 60_000 }).toBe(200);
  expect(String(await download(edge.client(), Bucket, 'key'))).toBe('changed');
});
