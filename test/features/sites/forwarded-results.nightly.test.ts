/** A site whose link is far behind must not answer from its own copy for the keys that it has just forwarded. */
import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { KiB, MiB } from '../../../src/base/units.ts';
import { idBytes } from '../../../src/contracts/storage/ids.ts';
import { startJoinedSites, type TestSite } from '../../support/joined-sites.ts';
import { runHere } from '../../support/run-command.ts';

const patiently = { timeout: 30_000 };

function statusOf(request: Promise<{ $metadata: { httpStatusCode?: number } }>) {
  return request.catch((error) => error).then(({ $metadata }) => $metadata.httpStatusCode);
}

async function hubAt(site: TestSite) {
  const { out } = await runHere('hub', 'token', 'models', '--export', '--dir', site.directory);
  const headers = { authorization: `Bearer ${/hf_\w[\w.-]*/.exec(out)?.[0]}`, 'content-type': 'application/json' };
  const url = `${site.server.endpoint}/_hf/models/api`;
  return async (path: string, body?: object) =>
    (await fetch(url + path, { headers, ...(body && { method: 'POST', body: JSON.stringify(body) }) })).status;
}

test('a forwarded write is seen or refused while the link is more than ten seconds behind', async () => {
  await using sites = await startJoinedSites(['east', 'west']);
  const { east, west } = sites;
  await west.stop();
  await west.start({ threads: 1 });
  const [home, s3] = [east.client(), west.client()];
  for (const Bucket of ['state', 'models']) {
    await home.createBucket({ Bucket });
    for (const Key of ['other', 'old/1']) await home.putObject({ Bucket, Key, Body: Key });
    await east.admin.replicateBucket({ bucket: Bucket, sites: ['west'], isMultiPrimary: Bucket === 'state' });
  }
  const Statement = [
    { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::state/public/*' },
  ];
  await home.deletePublicAccessBlock({ Bucket: 'state' });
  await home.putBucketPolicy({ Bucket: 'state', Policy: JSON.stringify({ Version: '2012-10-17', Statement }) });
  await expect.poll(() => statusOf(s3.getBucketPolicy({ Bucket: 'state' })), patiently).toBe(200);
  const states = async () =>
    (await west.admin.listReplication()).flatMap(({ links }) => links.map(({ state }) => state));
  await expect.poll(states, patiently).toEqual(['in-sync', 'in-sync', 'in-sync']);
  await east.admin.limitSite({ name: 'west', bytesPerSecond: KiB });
  for (const Bucket of ['state', 'models']) await home.putObject({ Bucket, Key: 'large', Body: randomBytes(2 * MiB) });
  await home.putObject({ Bucket: 'state', Key: 'taken.lock', Body: 'east' });

  const hub = await hubAt(west);
  const lock = (Key: string) => statusOf(s3.putObject({ Bucket: 'state', Key, Body: 'west', IfNoneMatch: '*' }));
  const answers = await Promise.all([
    lock('own.lock'),
    lock('taken.lock'),
    statusOf(s3.putObject({ Bucket: 'models', Key: 'new/1', Body: 'new' })),
    statusOf(s3.deleteObjects({ Bucket: 'models', Delete: { Objects: [{ Key: 'old/1' }] } })),
    hub('/repos/create', { name: 'llama', organization: 'team' }),
    // The home refuses this request of a stranger, so it must not block the key.
    fetch(`${west.server.endpoint}/state/other?uploadId=${'0'.repeat(2 * idBytes)}.nowhere`, { method: 'POST' }).then(
      ({ status }) => status,
    ),
  ]);
  expect(answers).toEqual([200, 412, 200, 200, 200, 403]);

  // A replica that only follows lets the home answer.
  expect(await statusOf(s3.headObject({ Bucket: 'models', Key: 'new/1' }))).toBe(200);
  expect(await statusOf(s3.headObject({ Bucket: 'models', Key: 'old/1' }))).toBe(404);
  expect((await s3.listObjectsV2({ Bucket: 'models', Prefix: 'new/' })).KeyCount).toBe(1);
  expect(await hub('/models/team/llama')).toBe(200);
  expect(await statusOf(s3.headObject({ Bucket: 'models', Key: 'large' })), 'the link is behind').toBe(404);

  await west.stop();
  await west.start();
  const writer = west.client();
  const refusals = await Promise.all([
    statusOf(writer.headObject({ Bucket: 'state', Key: 'own.lock' })),
    statusOf(writer.deleteObject({ Bucket: 'state', Key: 'own.lock' })),
    statusOf(writer.deleteObject({ Bucket: 'state', Key: 'taken.lock' })),
    statusOf(writer.listObjectsV2({ Bucket: 'state' })),
    statusOf(writer.headObject({ Bucket: 'state', Key: 'other' })),
  ]);
  expect(refusals).toEqual([503, 503, 503, 503, 200]);

  await east.admin.limitSite({ name: 'west' });
  await expect.poll(() => statusOf(writer.deleteObject({ Bucket: 'state', Key: 'own.lock' })), patiently).toBe(204);
  await expect.poll(() => statusOf(home.headObject({ Bucket: 'state', Key: 'own.lock' })), patiently).toBe(404);
});
