/** Asks for the prefix of a large revision in a replica and at an edge. */
import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { commitKey, hubEndpoint, revisionPrefix } from '../../../src/contracts/hub/layout.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { TestEdge } from '../../support/test-edge.ts';
import { model } from './read-requests.ts';
import { keysBelow } from './revisions-over-s3.ts';
import { lines, manyFiles, Uploader } from './uploader.ts';

const Statement = [{ Effect: 'Allow', Action: ['s3:GetObject', 's3:ListBucket'], Resource: '*' }];
const readerPolicy = JSON.stringify({ Version: '2012-10-17', Statement });

function path(endpoint: string, { accessKeyId, secretAccessKey }: AccessKey, name: string, bucket = 'bucket') {
  const environment = {
    AWS_ENDPOINT_URL: endpoint,
    AWS_ACCESS_KEY_ID: accessKeyId,
    AWS_SECRET_ACCESS_KEY: secretAccessKey,
  };
  return runWithText(['hub', 'path', name, '--bucket', bucket], environment, false);
}

test('hub path prints a prefix only when its site or edge has all files', { timeout: 300_000 }, async () => {
  await using sites = await startJoinedSites(['home', 'replica']);
  const { home, replica } = sites;
  await home.client().createBucket({ Bucket: 'bucket' });
  await home.admin.replicateBucket({ bucket: 'bucket', sites: ['replica'] });
  const reader = await home.admin.createKey({ name: 'reader', policy: readerPolicy });
  await using edge = await TestEdge.start(home.admin, 'near', ['bucket']);
  const hub = new Uploader(hubEndpoint(home.server.endpoint, 'bucket'), home.server.credentials);
  await hub.create();
  await hub.commit(manyFiles);
  const [atReplica, atEdge] = [replica.server.endpoint, edge.status.endpoint];
  const commit = async (text: string) => {
    const id = (await hub.commit([lines.file('data/0', text)])).body.commitOid;
    for (const client of [
      new Uploader(hubEndpoint(atReplica, 'bucket'), reader),
      new Uploader(hubEndpoint(atEdge, 'bucket'), edge.grant),
    ])
      await expect.poll(async () => (await client.send('GET', 'revision/main')).body.sha, { timeout: 60_000 }).toBe(id);
    return revisionPrefix(model, id);
  };

  for (const [endpoint, s3] of [
    [atReplica, replica.client()],
    [atEdge, edge.client()],
  ] as const) {
    const prefix = await commit(endpoint);
    expect(await path(endpoint, reader, 'team/model')).toEqual({ code: 0, out: `s3://bucket/${prefix}\n`, err: '' });
    expect(await keysBelow(s3, prefix)).toHaveLength(manyFiles.length);
  }

  const tagged = await commit('tagged');
  expect(await path(atEdge, edge.grant, 'team/model')).toMatchObject({
    out: '',
    err: expect.stringContaining('use a tag'),
  });
  await hub.send('POST', 'tag/main', { tag: 'v1' });
  const last = await commit('last');
  const fork = ['bucket', 'fork', 's3://bucket', 'frozen', '--read-only', '--dir', home.directory];
  expect(await runWithText(fork)).toMatchObject({ code: 0 });
  expect((await path(home.server.endpoint, reader, 'team/model@v1', 'frozen')).out).toBe(`s3://frozen/${tagged}\n`);
  expect(await path(home.server.endpoint, reader, 'team/model', 'frozen')).toMatchObject({
    out: '',
    err: expect.stringContaining('is a read-only fork'),
  });
  expect(await edge.run('warmup', 's3://bucket/models/team/model/.hub/')).toMatchObject({ code: 0 });
  await home.stop();
  expect((await path(atReplica, reader, 'team/model@v1')).out).toBe(`s3://bucket/${tagged}\n`);
  expect((await path(atEdge, edge.grant, 'team/model@v1')).out).toBe(`s3://bucket/${tagged}\n`);
  expect(await path(atReplica, reader, 'team/model')).toMatchObject({
    out: '',
    err: expect.stringContaining('copyset failover'),
  });
  const local = new Uploader(hubEndpoint(atReplica, 'bucket'), reader);
  expect(await (await local.fetch('/team/model/resolve/main/data/0')).text()).toBe('last');

  const failover = ['failover', 'bucket', '--force', '--dir', replica.directory];
  expect(await runWithText(failover)).toMatchObject({ code: 0 });
  expect((await path(atReplica, reader, 'team/model')).out).toBe(`s3://bucket/${last}\n`);
  expect(await keysBelow(replica.client(), last)).toHaveLength(manyFiles.length);
});

test('a reader gets the prefix of a branch in a replica that lacks its newest commit', {
  timeout: 300_000,
}, async () => {
  await using sites = await startJoinedSites(['home', 'replica']);
  const { home, replica } = sites;
  const s3 = home.client();
  const limit = async (rate: string) =>
    expect(await runWithText(['site', 'limit', 'replica', rate, '--dir', home.directory])).toMatchObject({ code: 0 });
  await limit('1MiB');
  await s3.createBucket({ Bucket: 'bucket' });
  await home.admin.replicateBucket({ bucket: 'bucket', sites: ['replica'] });
  const reader = await home.admin.createKey({ name: 'reader', policy: readerPolicy });
  const hub = new Uploader(hubEndpoint(home.server.endpoint, 'bucket'), home.server.credentials);
  const local = new Uploader(hubEndpoint(replica.server.endpoint, 'bucket'), reader);
  const localHead = async () => (await local.send('GET', 'revision/main')).body.sha;
  await hub.create();
  const old = (await hub.commit(manyFiles)).body.commitOid;
  await expect.poll(localHead, { timeout: 60_000 }).toBe(old);

  // Changes arrive in order, so this object holds back the next commit.
  await s3.putObject({ Bucket: 'bucket', Key: 'large', Body: randomBytes(30 * 2 ** 20) });
  const head = (await hub.commit([lines.file('data/0', 'new')])).body.commitOid;
  const printed = path(replica.server.endpoint, reader, 'team/model');
  const document = async () =>
    (await s3.getObject({ Bucket: 'bucket', Key: commitKey(model, head) })).Body?.transformToString();
  await expect.poll(document, { timeout: 20_000 }).toContain('isFilled');
  expect(await localHead()).toBe(old);
  await limit('off');
  const prefix = revisionPrefix(model, head);
  expect(await printed).toEqual({ code: 0, out: `s3://bucket/${prefix}\n`, err: '' });
  expect(await keysBelow(replica.client(), prefix)).toHaveLength(manyFiles.length);
});
