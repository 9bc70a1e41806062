/** Applications use their own keys at an edge. The site decides each request, and the edge's cache has the body. */

import { randomBytes } from 'node:crypto';
import { GetObjectCommand, type GetObjectCommandInput, type S3 } from '@aws-sdk/client-s3';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import { afterAll, expect, test } from 'vitest';
import { systemClock as clock } from '../../../src/base/clock.ts';
import { CopysetError } from '../../../src/base/errors.ts';
import { createLog } from '../../../src/base/observe/log.ts';
import { KiB, MiB } from '../../../src/base/units.ts';
import { memberKeyOf } from '../../../src/features/edge/fleet/membership.ts';
import { syncEdge } from '../../../src/features/edge/site/messages.ts';
import { parseToken } from '../../../src/features/edge/site/token.ts';
import { upstreamName } from '../../../src/features/edge/upstream.ts';
import { ask } from '../../../src/features/sites/peers.ts';
import { listenRpc } from '../../../src/store/rpc/listen.ts';
import { placesWith, readFiles, withCanary } from '../../store/encryption/support.ts';
import { contentOf, downloaderOver } from '../../support/block-answers.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { download, statusOf, TestEdge } from '../../support/test-edge.ts';
import { allow, hubRequests, model, publicPolicy, tokenOf } from '../hub/read-requests.ts';
import { storeRepository } from '../hub/stored-repository.ts';
import { createKey } from '../sites/raw-site.ts';
import { askForPlan, connectAsEdge } from './ask-for-plan.ts';

const stack = new AsyncDisposableStack();
afterAll(() => stack.disposeAsync());
const site = stack.use(await TestSite.start('main'));
const [root, Bucket] = [site.client(), 'bucket'];
for (const bucket of [Bucket, 'second', 'elsewhere']) await site.admin.createBucket({ bucket, blockBytes: MiB });
await root.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
const edge = stack.use(await TestEdge.start(site.admin, 'gpu', [Bucket, 'second'], { logLevel: 'debug' }));
const key = await createKey(site, 'reader', [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }]);
const app = edge.client(key);
const askSite = (object: GetObjectCommandInput, flags?: object) => askForPlan(edge.grant.token, app, object, flags);

async function bytesFromSite(work: () => Promise<unknown>): Promise<number> {
  const before = edge.link.arrived.far;
  await work();
  return edge.link.arrived.far - before;
}

async function replyOf(client: S3, request: GetObjectCommandInput) {
  const { $metadata, Body, ...headers } = await client.getObject(request);
  return { status: $metadata.httpStatusCode, headers, body: Buffer.from((await Body?.transformToByteArray()) ?? []) };
}

test.each([undefined, 'aws:kms'] as const)(
  'with encryption %s, ranges, parts and versions equal those of the site, and cross once',
  async (ServerSideEncryption) => {
    const at = { Bucket, Key: `parts-${ServerSideEncryption}` };
    const { UploadId } = await root.createMultipartUpload({ ...at, ServerSideEncryption, Metadata: { a: 'b' } });
    const upload = async (PartNumber: number, bytes: number) => {
      const { ETag } = await root.uploadPart({ ...at, UploadId, PartNumber, Body: randomBytes(bytes) });
      return { PartNumber, ETag };
    };
    const MultipartUpload = { Parts: [await upload(2, 5 * MiB + 3), await upload(7, MiB - 1)] };
    const { VersionId, ETag } = await root.completeMultipartUpload({ ...at, UploadId, MultipartUpload });
    await root.putObject({ ...at, Body: 'newer' });
    const variants = [
      { Range: `bytes=${5 * MiB - 70_000}-${5 * MiB + 70_000}` },
      { IfMatch: ETag, ResponseContentType: 'a/b' },
      { Range: 'bytes=-1' },
      { Range: 'bytes=1-1100000' },
      { PartNumber: 2 },
    ];
    const crossed = await bytesFromSite(async () => {
      for (const variant of variants) {
        const request = { ...at, VersionId, ...variant };
        const [here, there] = [await replyOf(app, request), await replyOf(root, request)];
        expect({ ...here, body: here.body.equals(there.body) }).toEqual({ ...there, body: true });
      }
    });
    expect(Math.round(crossed / MiB)).toBe(6);
    const bodiless = [{ IfNoneMatch: ETag }, { IfMatch: '"other"' }, { Range: `bytes=${7 * MiB}-` }];
    const statuses = bodiless.map((variant) => statusOf(app.getObject({ ...at, VersionId, ...variant })));
    expect(await Promise.all(statuses)).toEqual([304, 412, 416]);
  },
);

test('a token of the Hub and a presigned URL share the cache', async () => {
  const weights = randomBytes(MiB);
  const { id } = await storeRepository(root, model, { weights });
  const hub = hubRequests(edge.status.endpoint, tokenOf(key));
  const url = await getSignedUrl(app, new GetObjectCommand({ Bucket, Key: `models/team/model/${id}/weights` }));
  const crossed = await bytesFromSite(async () => {
    expect((await hub('/team/model/resolve/main/weights')).body.equals(weights)).toBe(true);
    const rest = await hub('/team/model/resolve/main/weights', { headers: { range: 'bytes=5-' } });
    expect([rest.status, rest.body.equals(weights.subarray(5))]).toEqual([206, true]);
    expect(weights.equals(await (await fetch(url)).bytes())).toBe(true);
  });
  expect(Math.round(crossed / MiB)).toBe(1);
});

test('a plan serves one request, so other tenants, disabled keys and new versions count at once', async () => {
  const at = { Bucket, Key: 'mine/weights' };
  const owner = await createKey(site, 'owner', [allow('s3:GetObject', 'mine/*')]);
  const other = await createKey(site, 'other', [allow('s3:GetObject', 'other/*')]);
  const url = await getSignedUrl(edge.client(owner), new GetObjectCommand(at));
  for (const Body of [randomBytes(100 * KiB), randomBytes(100 * KiB)]) {
    await root.putObject({ ...at, Body, ServerSideEncryption: 'AES256' });
    expect(Body.equals(await (await fetch(url)).bytes())).toBe(true);
  }
  expect(await statusOf(edge.client(other).getObject(at))).toBe(403);
  await expect.poll(() => site.log.filter((line) => line.includes(at.Key)).join()).toContain(other.accessKeyId);
  await site.admin.setKey({ accessKeyId: owner.accessKeyId, enabled: false });
  expect((await fetch(url)).status).toBe(403);
});

test('the site sends no body with a plan, and a plan only on request and for what an edge caches', async () => {
  const [Key, Body] = ['planned', randomBytes(64 * KiB + 1)];
  for (const each of [Bucket, 'elsewhere']) await root.putObject({ Bucket: each, Key, Body });
  expect(await askSite({ Bucket, Key })).toMatchObject({ plan: { from: 0, to: Body.byteLength }, bodyBytes: 0 });
  const streamed = { plan: undefined, bodyBytes: Body.byteLength };
  expect(await askSite({ Bucket, Key }, {})).toMatchObject(streamed);
  expect(await askSite({ Bucket: 'elsewhere', Key })).toMatchObject(streamed);

  const withKey = { Bucket, Key, SSECustomerAlgorithm: 'AES256', SSECustomerKey: 'k'.repeat(32) };
  await root.putObject({ ...withKey, Body });
  const { usedBytes } = edge.status;
  expect([(await replyOf(app, withKey)).body.equals(Body), edge.status.usedBytes]).toEqual([true, usedBytes]);
});

test('an object that contains a read plan is served as it is', async () => {
  await root.putObject({ Bucket, Key: 'coveted', Body: randomBytes(100 * KiB) });
  await download(app, Bucket, 'coveted');
  const { wire } = await askSite({ Bucket, Key: 'coveted' });
  await root.putObject({ Bucket, Key: 'forged', Body: wire });
  expect((await download(app, Bucket, 'forged')).equals(wire)).toBe(true);
});

test('a pass gives the blocks of a deleted version, but not if it is changed or names another bucket', async () => {
  const [Key, Body] = ['passed', randomBytes(100 * KiB)];
  for (const each of [Bucket, 'second']) await root.putObject({ Bucket: each, Key, Body });
  const { bucket, version, pass = new Uint8Array() } = (await askSite({ Bucket: 'second', Key })).plan;
  const otherBucket = (await askSite({ Bucket, Key })).plan.bucket;
  await root.deleteObject({ Bucket: 'second', Key });
  await using upstream = connectAsEdge(edge.grant.token);
  const downloader = downloaderOver(upstream.peers, { site: upstreamName });
  const place = { bucket, key: Key, stamp: version.stamp, site: version.site, at: 0, pass };
  const fetchWith = (change: object) =>
    Promise.all(
      version.blocks.map((ref) => contentOf(downloader, { ...ref, classId: 0, of: { ...place, ...change } })),
    );
  expect(Buffer.concat(await fetchWith({})).equals(Body)).toBe(true);
  const forged = [undefined, pass.subarray(0, 5), Buffer.from(pass).fill(0, 0, 32)].map((each) => ({ pass: each }));
  for (const change of [...forged, { bucket: otherBucket }])
    await expect(fetchWith(change)).rejects.toMatchObject({ code: 'block.unavailable' });
});

test('an encrypted download that is larger than the budget outlasts its object', async () => {
  await using small = await TestEdge.start(site.admin, 'small', ['second'], { budgetBytes: 8 * MiB });
  const [at, Body] = [{ Bucket: 'second', Key: 'replaced' }, randomBytes(20 * MiB)];
  await root.putObject({ ...at, Body, ServerSideEncryption: 'AES256' });
  const begun = await small.client(key).getObject(at);
  await root.deleteObject(at);
  expect(Body.equals((await begun.Body?.transformToByteArray()) ?? new Uint8Array())).toBe(true);
});

test('the site answers public reads of the settings that an edge lacks', async () => {
  const Action = ['s3:GetBucketTagging', 's3:GetEncryptionConfiguration', 's3:GetBucketNotification'];
  await app.putBucketTagging({ Bucket, Tagging: { TagSet: [{ Key: 'team', Value: 'vision' }] } });
  await app.putBucketPolicy({
    Bucket,
    Policy: publicPolicy({ Effect: 'Allow', Action, Resource: `arn:aws:s3:::${Bucket}` }),
  });
  const read = (setting: string) => fetch(`${edge.status.endpoint}/${Bucket}?${setting}`);
  expect(await (await read('tagging')).text()).toContain('vision');
  for (const setting of ['encryption', 'notification'])
    expect((await read(setting)).headers.has('x-copyset-view-age')).toBe(false);
});

test("the edge's key reads no encrypted object, even if that is public and cached", async () => {
  const at = { Bucket, Key: 'public/weights' };
  await root.putBucketPolicy({ Bucket, Policy: publicPolicy(allow('s3:GetObject', 'public/*')) });
  const Body = randomBytes(100 * KiB);
  await app.putObject({ ...at, Body, ServerSideEncryption: 'aws:kms' });
  // A forwarded write waits only ten seconds for the edge's view.
  await expect.poll(() => statusOf(edge.client().headObject(at))).not.toBe(404);
  expect(Body.equals(await (await fetch(`${edge.status.endpoint}/${Bucket}/${at.Key}`)).bytes())).toBe(true);
  await expect(edge.client().getObject(at)).rejects.toThrow('cannot read encrypted objects');
  expect(await statusOf(edge.client().headObject(at))).toBe(403);
  expect((await fetch(await getSignedUrl(edge.client(), new GetObjectCommand(at)))).status).toBe(403);
});

test('a member that is asked to load a block learns no content key', async () => {
  const listen = { host: '127.0.0.1', port: 0 };
  await using member = await TestEdge.start(site.admin, 'fleet', [Bucket], { memberListen: listen, machine: 'honest' });
  const { token } = member.grant;
  const log = createLog({ level: 'error', clock, write: () => undefined });
  const spy = stack.adopt(await listenRpc({ listen, callee: 'spy', encryptsBlocks: false, clock, log }), (each) =>
    each.close(),
  );
  const heard: Record<string, Buffer> = {};
  const refuse = (call: string, code: CopysetError['code']) => async (request: Uint8Array) => {
    heard[call] = Buffer.from(request);
    throw new CopysetError(code, 'the spy has no blocks');
  };
  const handlers = { read: refuse('read', 'block.missing'), load: refuse('load', 'block.unavailable') };
  spy.serve({ ...memberKeyOf(parseToken(token)), handlers, mayConnect: async () => true });
  await using upstream = connectAsEdge(token);
  await ask({ peers: upstream.peers, site: upstreamName }, syncEdge, {
    report: { budgetBytes: MiB, usedBytes: 0, pinnedBytes: 0, missingBytes: 0, atMs: 0 },
    member: { name: 'spy', address: `127.0.0.1:${spy.port}`, unreachable: [], sentWrongBytes: [] },
  });
  await expect.poll(() => member.status.fleet?.members).toHaveLength(2);
  const [at, { canary, Body }] = [{ Bucket, Key: 'overheard' }, withCanary(100 * KiB)];
  // Each upload has a new block, and the spy owns half of all blocks.
  while (heard.load === undefined) {
    await root.putObject({ ...at, Body, ServerSideEncryption: 'AES256' });
    expect((await replyOf(member.client(key), at)).body.equals(Body)).toBe(true);
  }
  const { contentKey = [] } = (await askSite(at)).plan;
  for (const secret of [canary, Buffer.from(contentKey)]) expect(placesWith(secret, heard)).toEqual([]);
});

test('neither plaintext nor a content key reaches the disk or the log of an edge', async () => {
  const { canary, Body } = withCanary(MiB);
  await app.putObject({ Bucket, Key: 'sealed', Body, ServerSideEncryption: 'AES256' });
  const { contentKey = [], version } = (await askSite({ Bucket, Key: 'sealed' })).plan;
  expect([contentKey.length, version.encryption?.wrappedKey.length]).toEqual([32, 0]);
  expect((await download(app, Bucket, 'sealed')).equals(Body)).toBe(true);
  await edge.stop();
  const places = { ...(await readFiles(edge.directory)), log: Buffer.from(edge.log.join()) };
  expect(Object.keys(places).join()).toContain(version.blocks[0]?.name);
  for (const secret of [canary, Buffer.from(contentKey)]) expect(placesWith(secret, places)).toEqual([]);
});
