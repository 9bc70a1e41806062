/** A thief has everything in an edge's directory, and speaks the protocol of sites with its own program. */
import { randomBytes } from 'node:crypto';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { createLog } from '../../../src/base/observe/log.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { amzDate } from '../../../src/contracts/s3/sigv4/canonical.ts';
import { nameBlock } from '../../../src/contracts/storage/block-name.ts';
import type { BucketId } from '../../../src/contracts/storage/ids.ts';
import { readerKeyOf, readerOf } from '../../../src/features/edge/reader-key.ts';
import { type SyncRequest, syncEdge } from '../../../src/features/edge/site/messages.ts';
import { serveEdges, type Upstream } from '../../../src/features/edge/site/serve-edges.ts';
import { type EdgeToken, linkKeyOf, parseToken } from '../../../src/features/edge/site/token.ts';
import { firstBodyAt } from '../../../src/features/sites/blocks/answer.ts';
import { connectToPeers } from '../../../src/features/sites/group/wire/connect.ts';
import { ask, type Peers } from '../../../src/features/sites/peers.ts';
import { type BaseRange, readBlocks } from '../../../src/features/sites/protocol/messages.ts';
import { forwardToHomes } from '../../../src/features/sites/requests/forward.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { issueTemporaryCredentials } from '../../../src/store/access/temporary-credentials.ts';
import { versionCodec } from '../../../src/store/catalog/records/version.ts';
import { followAdvice } from '../../support/advice.ts';
import { downloaderOver, contentOf as downloadWith } from '../../support/block-answers.ts';
import { startJoinedSites, type TestSite } from '../../support/joined-sites.ts';
import { sha256Hex, sign } from '../../support/s3-signer.ts';
import { download, statusOf, TestEdge } from '../../support/test-edge.ts';
import { createKey } from '../sites/raw-site.ts';

const stack = new AsyncDisposableStack();
const [clock, log] = [systemClock, createLog({ level: 'error', clock: systemClock, write: () => undefined })];
const secret = randomBytes(100);
const report = { budgetBytes: 0, usedBytes: 0, pinnedBytes: 0, missingBytes: 0, atMs: 0 };
const anyAnswer = { maxResponseBytes: 2 ** 20 };
let site: TestSite;
let edge: TestEdge;
let token: EdgeToken;
let peers: Peers;
let writer: AccessKey;

function connect(each: EdgeToken): Peers {
  const findRoute = () => ({ ...linkKeyOf(each), addresses: each.addresses });
  return stack.adopt(connectToPeers({ clock, log, limitOf: () => undefined, findRoute }), (client) => client.close());
}

beforeAll(async () => {
  site = stack.use(await startJoinedSites(['a', 'b'])).a;
  const root = site.client();
  writer = await createKey(site, 'writer', [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }]);
  for (const Bucket of ['models', 'private', 'open']) {
    await root.createBucket({ Bucket });
    await root.putObject({ Bucket, Key: 'key', Body: Bucket === 'private' ? secret : Bucket });
    const everything = { Effect: 'Allow', Principal: '*', Action: 's3:*', Resource: `arn:aws:s3:::${Bucket}/*` };
    if (Bucket !== 'private')
      await root.putBucketPolicy({ Bucket, Policy: JSON.stringify({ Statement: [everything] }) });
  }
  await root.putObject({
    Bucket: 'models',
    Key: 'sealed',
    Body: 'x',
    SSECustomerAlgorithm: 'AES256',
    SSECustomerKey: 'k'.repeat(32),
  });
  edge = stack.use(await TestEdge.start(site.admin, 'stolen', ['models']));
  await download(edge.client(), 'models', 'key');
  await edge.client(writer).putObject({ Bucket: 'private', Key: 'forwarded', Body: 'x' });
  await edge.stop();
  token = parseToken(JSON.parse(await readFile(join(edge.directory, 'edge.json'), 'utf8')).token);
  peers = connect(token);
});
afterAll(() => stack.disposeAsync());

const sync = (request: Partial<SyncRequest>, through = peers) =>
  ask({ peers: through, site: 'a' }, syncEdge, { report, ...request });

async function firstPage(through: Peers, bucket?: BucketId) {
  const { position, buckets } = await sync({}, through);
  const id = bucket ?? buckets[0]?.record.id;
  const { page } = await sync({ after: position, scanBucket: id }, through);
  return { bucket: id as BucketId, versions: page?.map(({ value = new Uint8Array() }) => versionCodec.decode(value)) };
}

async function forward(
  line: string,
  key: (AccessKey & { sessionToken?: string }) | undefined,
  overrides: object = {},
): Promise<number> {
  const [method = '', target = ''] = line.split(' ');
  const session = key?.sessionToken === undefined ? [] : ([['x-amz-security-token', key.sessionToken]] as const);
  const unsigned = {
    method,
    target,
    headers: [['host', 'private.example'], ['content-length', '0'], ...session] as const,
  };
  const { headers } = key ? sign(key, { ...unsigned, payload: sha256Hex(''), amzDate: amzDate(Date.now()) }) : unsigned;
  const own: Peers = { ...peers, call: (to, name, ...rest) => peers.call(to, `edge-${name}`, ...rest) };
  const send = forwardToHomes({ peers: own, awaitForwarded: async () => true, flush: async () => undefined });
  const request = { site: 'a', requestId: 'A', method, target, domains: [], clientAddress: '::1', isSecure: true };
  const reply = await send({ ...request, headers: headers.flat(), ...overrides }, (async function* () {})());
  await Array.fromAsync(reply.body);
  return reply.status;
}

test('the directory has no secret of the upstream, and nothing of other buckets', async () => {
  const entries = await readdir(edge.directory, { recursive: true, withFileTypes: true });
  const files = entries.filter((each) => each.isFile()).map((each) => readFile(join(each.parentPath, each.name)));
  const all = Buffer.concat(await Promise.all(files));
  const { accessKeyId, secretAccessKey } = site.server.credentials;
  expect(all.includes('models')).toBe(true);
  for (const text of [accessKeyId, secretAccessKey, writer.accessKeyId, writer.secretAccessKey, 'forwarded'])
    expect([text, all.includes(text)]).toEqual([text, false]);
});

test("the edge's key is unknown at the upstream's S3 API and admin API", async () => {
  const credentials = readerKeyOf(token);
  await expect(site.client(credentials).listBuckets()).rejects.toMatchObject({ name: 'InvalidAccessKeyId' });
  const url = [(await site.admin.status()).admin ?? ''];
  await expect(connectAdmin({ url, credentials }).status()).rejects.toMatchObject({ code: 'access.denied' });
});

test('the methods of sites are refused', async () => {
  for (const method of ['versions', 'log', 'forward', 'offer', 'copies', 'failover', 'presence'])
    await expect(Array.fromAsync(peers.call('a', method, new Uint8Array()))).rejects.toThrow('not a member');
  const blocks = peers.callForBlocks('a', 'blocks', readBlocks.request.encode({ blocks: [] }), anyAnswer);
  await expect(blocks).rejects.toMatchObject({ code: 'site.refused' });
});

test('records and blocks of other buckets are refused, even by name', async () => {
  const other = await firstPage(
    connect(parseToken((await site.admin.addEdge({ name: 'other', buckets: ['private'] })).token)),
  );
  expect((await firstPage(peers, other.bucket)).versions).toBeUndefined();
  const { position } = await sync({});
  await site.client().putObject({ Bucket: 'private', Key: 'later', Body: 'x' });
  expect(await sync({ after: position })).toMatchObject({ changes: [], needsScan: false });

  const own = await firstPage(peers);
  const [[ownVersion, sealed], foreign] = [own.versions ?? [], other.versions?.find(({ key }) => key === 'key')];
  if (ownVersion === undefined || foreign === undefined) throw new Error('no versions');
  expect(sealed?.checksum?.digest).toHaveLength(0);
  expect(sealed).toMatchObject({ blocks: [], encryption: { wrappedKey: new Uint8Array() } });
  const downloader = downloaderOver({
    callForBlocks: (to, name, ...rest) => peers.callForBlocks(to, `edge-${name}`, ...rest),
  });
  const placeOf = (bucket: BucketId, { key, stamp, site } = ownVersion) => ({ bucket, key, stamp, site, at: 0 });
  const [name, { classId }] = [foreign.blocks[0]?.name ?? nameBlock([]), foreign];
  for (const at of [undefined, placeOf(own.bucket), placeOf(other.bucket, foreign), placeOf(own.bucket, foreign)]) {
    for (const bytes of [secret.byteLength, undefined])
      await expect(downloader.download({ name, bytes, classId, of: at })).rejects.toMatchObject({
        code: 'block.unavailable',
      });
  }
  const granted = { name, ...ownVersion.blocks[0], classId, of: placeOf(own.bucket) };
  expect((await downloadWith(downloader, granted)).toString()).toBe('models');
});

test('a difference is sent only from a base that the edge may read', async () => {
  const root = site.client();
  const addEdge = async (name: string, buckets: string[]) =>
    connect(parseToken((await site.admin.addEdge({ name, buckets })).token));
  const shared = randomBytes(1000);
  const contentOf = (key: string) => Buffer.concat([shared, Buffer.from(key)]);
  const store = async (Bucket: string, Key: string): Promise<BaseRange> => {
    await root.putObject({ Bucket, Key, Body: contentOf(Key) });
    const { bucket, versions } = await firstPage(await addEdge(`reader-${Key}`, [Bucket]));
    const version = present(
      versions?.find(({ key }) => key === Key),
      'the version',
    );
    const { name, bytes } = present(version.blocks[0], 'its block');
    return {
      name,
      bytes,
      from: 0,
      to: bytes,
      of: { bucket, key: Key, stamp: version.stamp, site: version.site, at: 0 },
    };
  };
  const [wanted, own, deleted] = [
    await store('models', 'x1'),
    await store('models', 'x2'),
    await store('models', 'x3'),
  ];
  const [foreign, inOtherBucket] = [await store('private', 'x4'), await store('open', 'x5')];
  await root.deleteObject({ Bucket: 'models', Key: 'x3' });
  const thief = await addEdge('two-buckets', ['models', 'open']);
  const answerFor = async (...base: BaseRange[]) => {
    const request = readBlocks.request.encode({ blocks: [{ ...wanted, classId: 0, base }] });
    return Buffer.from(await thief.callForBlocks('a', 'edge-blocks', request, anyAnswer)).subarray(firstBodyAt);
  };
  expect((await answerFor(own)).byteLength).toBeLessThan(100);
  const plain = contentOf('x1');
  for (const range of [foreign, { ...foreign, of: own.of }, { ...foreign, of: undefined }, deleted, inOtherBucket]) {
    expect(await answerFor(range)).toEqual(plain);
    expect(await answerFor({ ...own, to: 999 }, { ...range, from: 999 })).toEqual(plain);
  }
});

test('the change log does not show what was deleted before the theft', async () => {
  const { position } = await sync({});
  await site.client().putObject({ Bucket: 'models', Key: 'mistake', Body: 'x', Metadata: { password: 'x' } });
  await site.client().deleteObject({ Bucket: 'models', Key: 'mistake' });
  const after = position && { ...position, digest: new Uint8Array() };
  expect(await sync({ after })).toMatchObject({ changes: [], needsScan: true });
});

test('an edge that does not read its answers gets only a few of them', async () => {
  const upstream = { deps: { context: {} }, find: async () => ({ removedAtMs: 0 }) } as unknown as Upstream;
  const method = serveEdges(upstream).methods.find(({ name }) => name === syncEdge.name);
  const begin = async (name: string) =>
    method?.answer({ name, number: 0 }, syncEdge.request.encode({ report }), {})[Symbol.asyncIterator]().next();
  await expect(Promise.all(Array.from({ length: 20 }, () => begin('thief')))).rejects.toMatchObject({ code: 'busy' });
  expect(await begin('other')).toMatchObject({ done: false });
});

test('without the signature of a client, a forwarded request only reads the buckets of the edge', async () => {
  for (const key of [readerKeyOf(token), undefined]) {
    expect(await forward('GET /models/key', key)).toBe(200);
    for (const line of ['PUT /models/key', 'DELETE /models/key', 'POST /models/new?uploads', 'PUT /new', 'GET /'])
      expect([line, await forward(line, key)]).toEqual([line, 403]);
    for (const line of ['GET /private/key', 'GET /open/key', 'PUT /open/key'])
      expect([line, await forward(line, key)]).toEqual([line, 403]);
    for (const target of ['/?Action=GetSessionToken', '/', 'http://host/?Action=AssumeRole'])
      await expect(forward(`POST ${target}`, key)).rejects.toThrow('refuses the request');
  }
  expect(await forward('GET /models/key', await site.admin.addEdge({ name: 'third', buckets: ['open'] }))).toBe(403);
  expect(await statusOf(site.client().headObject({ Bucket: 'models', Key: 'key' }))).toBe(200);
});

test("temporary credentials that are forged from the edge's key are worth no more than the key", async () => {
  const credentials = { find: async () => readerOf(token, '') };
  const grant = { source: readerKeyOf(token), durationMs: 60_000 };
  const forged = await issueTemporaryCredentials({ credentials, clock, random: systemRandom }, grant);
  expect([await forward('GET /models/key', forged), await forward('PUT /models/key', forged)]).toEqual([200, 403]);
});

test('the address and the domains that an edge reports are not believed', async () => {
  const from = (range: string) =>
    createKey(site, 'office', [
      { Effect: 'Allow', Action: 's3:*', Resource: '*', Condition: { IpAddress: { 'aws:SourceIp': range } } },
    ]);
  expect(await forward('GET /private/key', await from('10.0.0.0/8'), { clientAddress: '10.1.1.1' })).toBe(403);
  // The client of an edge does not count as coming from the edge's network either.
  expect(await forward('GET /private/key', await from('127.0.0.0/8'), { clientAddress: '10.1.1.1' })).toBe(403);
  const inside = { clientAddress: '127.0.0.2' };
  expect(await forward('GET /private/key', await from('127.0.0.0/8'), inside)).toBe(200);
  const behindProxy = { ...inside, otherAddresses: ['0.0.0.0'] };
  expect(await forward('GET /private/key', await from('127.0.0.0/8'), behindProxy)).toBe(403);
  await expect(forward('PUT /open/key', writer, { domains: ['example'] })).rejects.toThrow('host-domains');
});

test('a grant does not pass to the next bucket of that name, until the operator says so', async () => {
  const [root, Bucket, key] = [site.client(), 'reused', readerKeyOf(token)];
  const grant = { name: 'stolen', buckets: ['models', Bucket] };
  await root.createBucket({ Bucket });
  await site.admin.setEdge(grant);
  await root.deleteBucket({ Bucket });
  await root.createBucket({ Bucket });
  await root.putObject({ Bucket, Key: 'key', Body: secret });
  expect((await sync({})).buckets.map(({ record }) => record.name)).toEqual(['models']);
  for (const path of ['/reused', '/reused/key', '/_hf/reused/api/models'])
    expect(await forward(`GET ${path}`, key)).toBe(403);
  await expect(site.admin.setEdge({ ...grant, buckets: [...grant.buckets, 'open'] })).rejects.toThrow('--force');

  await site.admin.setEdge({ ...grant, force: true });
  expect(await forward('GET /reused/key', key)).toBe(200);

  // No command that `status` offers may grant the name, which is missing or belongs to somebody else.
  await root.deleteObject({ Bucket, Key: 'key' });
  await root.deleteBucket({ Bucket });
  const { commands } = await followAdvice('edge.bucket_deleted', site.directory);
  expect(commands.filter(({ line }) => line.includes(Bucket))).toEqual([]);
});

test('a removed edge gets nothing', async () => {
  await site.admin.removeEdge({ name: 'stolen' });
  expect(await sync({})).toMatchObject({ isRemoved: true, buckets: [], addresses: [] });
  await expect(forward('GET /models/key', readerKeyOf(token))).rejects.toThrow('was removed');
  await expect(Array.fromAsync(peers.call('a', 'edge-blocks', Uint8Array.of(1)))).rejects.toMatchObject({
    code: 'site.refused',
  });
});

test('a huge request id does not keep a change out of the audit log', async () => {
  await site.client().createBucket({ Bucket: 'audited' });
  const thief = await site.admin.addEdge({ name: 'thief', buckets: ['audited'] });
  peers = connect(parseToken(thief.token));
  expect(await forward('DELETE /audited?policy', writer, { requestId: 'A'.repeat(60_000) })).toBe(204);
  const line = () => site.log.find((each) => /DeleteBucketPolicy.*\/audited/.test(each));
  await expect.poll(line).toMatch(/"request_id":"\w{16}".*"result":"ok".*"via_site":"edge thief"/);
});

test('the site port audits the join of a site, and what it refuses to an edge', async () => {
  await expect(Array.fromAsync(peers.call('a', 'hand-over-group', new Uint8Array()))).rejects.toThrow();
  expect(site.log.join('\n')).toMatch(/"who":"guest:\w+","action":"site:join".*"result":"ok"/);
  expect(site.log.join('\n')).toMatch(/"who":"edge:\w+","action":"site:hand-over-group","result":"refused"/);
});
