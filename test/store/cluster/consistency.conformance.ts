/** Clients get the same answers through every node of a site. The tests share one site, which takes long to start. */
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { findText, type S3Client } from '../../support/client.ts';
import { type DevNode, type DevSite, patiently, startDevSite } from '../../support/dev-site.ts';
import { runWithText } from '../../support/run-command.ts';
import { testCertificate } from '../../support/test-certificate.ts';

let site: DevSite;

export function testConsistency({ usesTls, threads }: { readonly usesTls: boolean; readonly threads: number }): void {
  let folder: string;
  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-tls-'));
    const [cert, key] = [join(folder, 'cert.pem'), join(folder, 'key.pem')];
    await Promise.all([writeFile(cert, testCertificate.cert), writeFile(key, testCertificate.key)]);
    const tls = usesTls ? ['--tls-cert', cert, '--tls-key', key] : [];
    site = await startDevSite('--threads', String(threads), ...tls);
  });
  afterAll(async () => {
    await site?.[Symbol.asyncDispose]();
    await rm(folder, { recursive: true });
  });

  test('every node has the options of the site, and commands reach each of them', async () => {
    for (const node of site.nodes) {
      const { endpoint, front } = await node.admin.status();
      expect([endpoint.startsWith('https:'), front.threads.serving]).toEqual([usesTls, threads]);
      expect(await node.command('ls')).toMatchObject({ code: 0 });
    }
  });
  test('a multipart upload continues through other nodes', continuesUpload);
  test('a bucket can be deleted and created again through different nodes', recreatesBucket);
  test('of concurrent conditional writes to a versioned bucket, exactly one wins', hasOneWinner);
  test('all nodes count against the same quota', sharesQuota);
  test('default encryption and object lock are in force on every node at once', locksAndEncrypts);
  test('a change of keys and policies is in force on every node when its call returns', changesAccess);
  test('a revoked key is refused by all nodes, even by one that was paused meanwhile', revokesWhilePaused);
}

const content = Buffer.from('weights');
const nodeAt = (index: number) => site.nodes[index % site.nodes.length] as DevNode;

async function statusesOf(clients: readonly S3Client[], target: string): Promise<number[]> {
  // Several connections per node reach all of its threads.
  const requests = clients.flatMap((client) => [1, 2, 3, 4].map(() => client.ask({ method: 'GET', target })));
  return [...new Set((await Promise.all(requests)).map(({ status }) => status))];
}

function policyOf(Effect: 'Allow' | 'Deny', bucket: string, more: object = {}): string {
  const statement = { Effect, Action: 's3:GetObject', Resource: `arn:aws:s3:::${bucket}/*`, ...more };
  return JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
}

async function continuesUpload(): Promise<void> {
  await nodeAt(0).s3.createBucket('parts');
  const created = await nodeAt(1).s3.ask({ method: 'POST', target: '/parts/model?uploads=' });
  const upload = `uploadId=${findText(created.body.toString(), 'UploadId')}`;
  const parts = [randomBytes(5 * MiB), randomBytes(5 * MiB), randomBytes(1_000)];
  let list = '';
  for (const [at, body] of parts.entries()) {
    const target = `/parts/model?partNumber=${at + 1}&${upload}`;
    const { etag } = await nodeAt(at + 2).s3.ask({ method: 'PUT', target, body });
    list += `<Part><PartNumber>${at + 1}</PartNumber><ETag>${etag}</ETag></Part>`;
  }
  const body = Buffer.from(`<CompleteMultipartUpload>${list}</CompleteMultipartUpload>`);
  expect(await nodeAt(2).s3.ask({ method: 'POST', target: `/parts/model?${upload}`, body })).toMatchObject({
    status: 200,
  });
  for (const { s3 } of site.nodes) {
    expect((await s3.get('parts', 'model'))?.body.equals(Buffer.concat(parts))).toBe(true);
    expect(await s3.ask({ method: 'GET', target: `/parts/model?${upload}` })).toMatchObject({ status: 404 });
  }
}

async function recreatesBucket(): Promise<void> {
  const clients = site.nodes.map(({ s3 }) => s3);
  for (let index = 0; index < 3; index++) {
    const key = `life-${index}`;
    await nodeAt(index).s3.createBucket('again');
    await nodeAt(index + 1).s3.put('again', key, content);
    expect(await statusesOf(clients, `/again/${key}`)).toEqual([200]);
    for (const client of clients) expect(await client.list('again')).toMatchObject([{ key }]);
    await nodeAt(index).s3.delete('again', key);
    expect(await nodeAt(index + 2).s3.ask({ method: 'DELETE', target: '/again' })).toMatchObject({ status: 204 });
    if (index === 1) expect(await statusesOf(clients, '/again?list-type=2')).toEqual([404]);
  }
}

async function locksAndEncrypts(): Promise<void> {
  const set = async (index: number, target: string, document: string) => {
    const answer = await nodeAt(index).s3.ask({ method: 'PUT', target, body: Buffer.from(document) });
    expect(answer.status).toBe(200);
  };
  const element = (path: string, text: string) =>
    path.split('/').reduceRight((inner, name) => `<${name}>${inner}</${name}>`, text);
  await nodeAt(0).s3.createBucket('vault');
  await nodeAt(1).s3.enableVersioning('vault');
  const rule = element('Rule/DefaultRetention', element('Mode', 'GOVERNANCE') + element('Days', '30'));
  await set(
    2,
    '/vault?object-lock=',
    element('ObjectLockConfiguration', element('ObjectLockEnabled', 'Enabled') + rule),
  );
  const algorithm = 'ServerSideEncryptionConfiguration/Rule/ApplyServerSideEncryptionByDefault/SSEAlgorithm';
  await set(0, '/vault?encryption=', element(algorithm, 'AES256'));
  const { headers } = await nodeAt(1).s3.ask({ method: 'PUT', target: '/vault/key', body: content });
  expect(headers['x-amz-server-side-encryption']).toBe('AES256');
  expect((await nodeAt(2).s3.get('vault', 'key'))?.body).toEqual(content);

  const target = `/vault/key?versionId=${String(headers['x-amz-version-id'])}`;
  const remove = async ({ s3 }: DevNode, bypass: string) =>
    (await s3.ask({ method: 'DELETE', target, headers: [['x-amz-bypass-governance-retention', bypass]] })).status;
  for (const node of site.nodes) expect(await remove(node, 'false')).toBe(403);
  await set(0, '/vault/key?legal-hold=', element('LegalHold/Status', 'ON'));
  for (const node of site.nodes) expect(await remove(node, 'true')).toBe(403);
  await set(1, '/vault/key?legal-hold=', element('LegalHold/Status', 'OFF'));
  expect(await remove(nodeAt(2), 'true')).toBe(204);

  const printed = async (...args: string[]) => (await runWithText([...args, '--dir', nodeAt(0).directory])).out;
  expect(await printed('status')).toContain('Object lock is on in bucket vault');
  expect(await printed('bucket', 'ls')).toMatch(/^vault .* SSE-S3 +governance, 30 days$/m);
}

async function hasOneWinner(): Promise<void> {
  await nodeAt(0).s3.createBucket('races');
  expect(await nodeAt(1).command('bucket', 'versioning', 'races', 'on')).toMatchObject({ code: 0 });
  const rounds = 5;
  let condition: readonly [string, string] = ['if-none-match', '*'];
  for (let round = 0; round < rounds; round++) {
    const write = (_: unknown, index: number) =>
      nodeAt(index).s3.ask({ method: 'PUT', target: '/races/key', body: randomBytes(100), headers: [condition] });
    const answers = await Promise.all(Array.from({ length: 9 }, write));
    const winners = answers.filter(({ status }) => status !== 412 && status !== 409);
    expect(winners).toMatchObject([{ status: 200 }]);
    for (const { s3 } of site.nodes) expect((await s3.get('races', 'key'))?.etag).toBe(winners[0]?.etag);
    condition = ['if-match', winners[0]?.etag ?? ''];
  }
  expect((await nodeAt(2).command('ls', '--versions', 's3://races')).lines).toHaveLength(rounds);
}

async function sharesQuota(): Promise<void> {
  await nodeAt(0).s3.createBucket('limited');
  for (const { s3 } of site.nodes) await s3.list('limited');
  await nodeAt(1).admin.setQuota({ bucket: 'limited', bytes: 9_000 });
  const write = (_: unknown, index: number) =>
    nodeAt(index).s3.ask({ method: 'PUT', target: `/limited/${index}`, body: randomBytes(2_000) });
  const answers = await Promise.all(Array.from({ length: 12 }, write));
  const codes = answers.map(({ body }) => findText(body.toString(), 'Code') ?? 'stored').toSorted();
  expect(codes).toEqual([...Array(8).fill('QuotaExceeded'), ...Array(4).fill('stored')]);
  for (const { admin } of site.nodes)
    expect(await admin.listBuckets()).toContainEqual(expect.objectContaining({ name: 'limited', usedBytes: 8_000 }));
  await nodeAt(2).s3.delete('limited', String(answers.findIndex(({ status }) => status === 200)));
  expect(await write(undefined, 12)).toMatchObject({ status: 200 });
}

/** Creates a bucket with one object, and a key that may read it. Every node has served that key once. */
async function createReader(bucket: string): Promise<{ accessKeyId: string; clients: S3Client[] }> {
  await nodeAt(0).s3.createBucket(bucket);
  await nodeAt(0).s3.put(bucket, 'a', content);
  const key = await nodeAt(1).admin.createKey({ name: bucket, policy: policyOf('Allow', bucket) });
  const clients = site.nodes.map((node) => node.clientWith(key));
  expect(await statusesOf(clients, `/${bucket}/a`)).toEqual([200]);
  return { accessKeyId: key.accessKeyId, clients };
}

async function changesAccess(): Promise<void> {
  const { accessKeyId, clients } = await createReader('guarded');
  const denial = Buffer.from(policyOf('Deny', 'guarded', { Principal: '*' }));
  const changes: readonly (readonly [(node: DevNode) => Promise<unknown>, number])[] = [
    [({ admin }) => admin.setKey({ accessKeyId, policy: policyOf('Allow', 'another') }), 403],
    [({ admin }) => admin.setKey({ accessKeyId, policy: policyOf('Allow', 'guarded') }), 200],
    [({ s3 }) => s3.ask({ method: 'PUT', target: '/guarded?policy=', body: denial }), 403],
    [({ s3 }) => s3.ask({ method: 'DELETE', target: '/guarded?policy=' }), 200],
    [({ admin }) => admin.setKey({ accessKeyId, enabled: false }), 403],
    [({ admin }) => admin.setKey({ accessKeyId, enabled: true }), 200],
    [({ admin }) => admin.removeKey({ accessKeyId }), 403],
  ];
  for (const [index, [change, status]] of changes.entries()) {
    await change(nodeAt(index));
    expect(await statusesOf(clients, '/guarded/a'), `change ${index}`).toEqual([status]);
  }
}

async function revokesWhilePaused(): Promise<void> {
  const { accessKeyId, clients } = await createReader('paused');
  const [paused] = site.nodes;
  paused.pause();
  expect(await site.command('key', 'rm', accessKeyId)).toMatchObject({ code: 0 });
  expect(await statusesOf(clients.slice(1), '/paused/a')).toEqual([403]);

  // The node was expelled, so it may answer 503 or close connections until it has joined again.
  const read = () => statusesOf(clients.slice(0, 1), '/paused/a').catch((): number[] => []);
  const waiting = read();
  paused.resume();
  const seen = await waiting;
  const readAgain = async () => {
    const statuses = await read();
    seen.push(...statuses);
    return statuses;
  };
  await expect.poll(readAgain, patiently).toEqual([403]);
  expect(seen).not.toContain(200);
}
