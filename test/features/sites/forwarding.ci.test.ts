/** A client that knows only the replica `b` works with a bucket whose home is `a`. */
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { KiB, MiB } from '../../../src/base/units.ts';
import { amzDate } from '../../../src/contracts/s3/sigv4/canonical.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { elementTexts, errorCode } from '../../support/s3-api.ts';
import { presign, presignV2, signedChunks } from '../../support/s3-signer.ts';
import { testCertificate } from '../../support/test-certificate.ts';
import { ask, connectTo, createKey, send, signFor } from './raw-site.ts';

const atHome = [['x-copyset-read', 'home']] as const;

describe.each([
  { name: 'plain HTTP', usesTls: false, threads: 0 },
  { name: 'TLS in a data thread', usesTls: true, threads: 1 },
])('a replica with $name', ({ usesTls, threads }) => {
  const running = new AsyncDisposableStack();
  let a: TestSite;
  let b: TestSite;

  /** Creates a replicated bucket, and waits until the replica serves its reads. */
  async function newBucket(bucket: string): Promise<void> {
    await ask(a, `PUT /${bucket}`);
    await a.admin.replicateBucket({ bucket, sites: ['a', 'b'] });
    await ask(a, `PUT /${bucket}/first`);
    const status = async () => (await ask(b, `HEAD /${bucket}/first`)).headers.get('x-amz-replication-status');
    await vi.waitUntil(async () => (await status()) === 'REPLICA', { timeout: 20_000 });
  }

  beforeAll(async () => {
    const files = running.adopt(await mkdtemp(join(tmpdir(), 'copyset-tls-')), (path) => rm(path, { recursive: true }));
    const tls = { tlsCert: join(files, 'cert'), tlsKey: join(files, 'key') };
    await Promise.all([writeFile(tls.tlsCert, testCertificate.cert), writeFile(tls.tlsKey, testCertificate.key)]);
    // Only one site uses TLS and only the replica has a domain, so the home must rely on what the replica reports.
    a = running.use(await TestSite.start('a', { threads, auditWrites: 'on', ...(usesTls ? {} : tls) }));
    const settings = { threads, hostDomains: ['b.example'], trustedProxies: ['127.0.0.1'], ...(usesTls ? tls : {}) };
    b = running.use(await TestSite.start('b', settings));
    await a.admit(b);
    await newBucket('runs');
  });
  afterAll(() => running.disposeAsync());

  test('reads its own writes: versions, tags, conditions and deletes', async () => {
    await newBucket('versions');
    const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
    await ask(b, 'PUT /versions?versioning', { body });
    expect((await ask(b, 'GET /versions?versioning')).text).toContain('Enabled');
    const headers = [['x-amz-meta-city', Buffer.from('Köln').toString('latin1')]] as const;
    const id = (await ask(b, 'PUT /versions/a%20b', { body: 'one', headers })).headers.get('x-amz-version-id');
    const read = await ask(b, 'GET /versions/a%20b');
    expect([read.text, read.headers.get('x-amz-replication-status')]).toEqual(['one', 'REPLICA']);
    expect(read.headers.get('x-amz-meta-city')).toBe('=?UTF-8?B?S8O2bG4=?=');
    await ask(b, 'PUT /versions/a%20b?tagging', {
      body: '<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>',
    });
    expect((await ask(b, 'GET /versions/a%20b?tagging')).text).toContain('<Key>k</Key>');
    await ask(a, 'PUT /versions/lock', { body: 'winner' });
    expect((await ask(b, 'PUT /versions/lock', { body: 'loser', headers: [['if-none-match', '*']] })).status).toBe(412);
    expect((await ask(b, 'GET /versions/lock')).text).toBe('winner');
    expect((await ask(b, 'DELETE /versions/a%20b')).status).toBe(204);
    expect((await ask(b, 'GET /versions/a%20b')).status).toBe(404);
    expect((await ask(b, `GET /versions/a%20b?versionId=${id}`)).text).toBe('one');
    expect((await ask(b, 'PUT /versions')).status).toBe(200);
    expect((await ask(b, 'DELETE /versions')).text).toMatch(/BucketNotEmpty.*is replicated; run/);
  });

  test('uploads in parts, and reads large objects from the home', async () => {
    const data = randomBytes(6 * MiB);
    const [id] = elementTexts((await ask(b, 'POST /runs/parts?uploads')).text, 'UploadId');
    const parts = [data.subarray(0, 5 * MiB), data.subarray(5 * MiB)].map(async (body, at) => {
      const { headers } = await ask(b, `PUT /runs/parts?partNumber=${at + 1}&uploadId=${id}`, { body });
      return `<Part><PartNumber>${at + 1}</PartNumber><ETag>${headers.get('etag')}</ETag></Part>`;
    });
    const body = `<CompleteMultipartUpload>${(await Promise.all(parts)).join('')}</CompleteMultipartUpload>`;
    expect(elementTexts((await ask(b, 'GET /runs?uploads')).text, 'UploadId')).toEqual([id]);
    expect(elementTexts((await ask(b, `GET /runs/parts?uploadId=${id}`)).text, 'PartNumber')).toEqual(['1', '2']);
    await ask(b, `POST /runs/parts?uploadId=${id}`, { body });
    expect((await ask(b, 'GET /runs/parts')).body.equals(data)).toBe(true);
    expect((await ask(b, 'GET /runs/parts', { headers: atHome })).body.equals(data)).toBe(true);
    const state = async () => Object.fromEntries((await ask(b, 'HEAD /runs/parts', { headers: atHome })).headers);
    await expect.poll(state).toMatchObject({
      'content-length': String(6 * MiB),
      'x-amz-replication-status': 'COMPLETED',
      'x-copyset-durable-in': 'a,b',
      'x-copyset-site-count': '2',
    });
  });

  test('passes on signed chunks, presigned URLs and virtual-hosted names', async () => {
    const chunks = [randomBytes(64 * KiB), randomBytes(100)];
    const headers = [
      ['transfer-encoding', 'chunked'],
      ['content-encoding', 'aws-chunked'],
      ['x-amz-decoded-content-length', String(64 * KiB + 100)],
    ] as const;
    const signed = signFor(b, {
      method: 'PUT',
      target: '/runs/chunks',
      headers,
      payload: 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD',
    });
    const body = signedChunks(signed.seed, chunks);
    const framed = Buffer.concat([
      Buffer.from(`${body.byteLength.toString(16)}\r\n`),
      body,
      Buffer.from('\r\n0\r\n\r\n'),
    ]);
    await send(b, 'PUT /runs/chunks', signed.headers, framed);
    expect((await ask(b, 'GET /runs/chunks')).body.equals(Buffer.concat(chunks))).toBe(true);

    const { credentials } = b.server;
    const host = [['host', 'runs.b.example']] as const;
    const request = {
      method: 'PUT',
      target: '/v4',
      headers: host,
      payload: 'UNSIGNED-PAYLOAD',
      amzDate: amzDate(Date.now()),
    };
    const v2 = presignV2(credentials, { method: 'PUT', path: '/runs/v2', expires: Math.round(Date.now() / 1000) + 60 });
    for (const target of [presign(credentials, request).target, v2.replace('/runs', '')])
      await send(b, `PUT ${target}`, [...host, ['content-length', '2']], target.slice(1, 3));
    for (const key of ['v4', 'v2']) expect((await ask(b, `GET /runs/${key}`)).text).toBe(key);
  });

  test('asks for a large body only if the home accepts it, and stores nothing of an aborted one', async () => {
    const body = randomBytes(MiB);
    const begin = async (target: string, more: readonly (readonly [string, string])[] = []) => {
      const connection = await connectTo(b);
      const { headers } = signFor(b, { method: 'PUT', target, body, headers: [['expect', '100-continue'], ...more] });
      connection.sendHead('PUT', target, headers);
      return connection;
    };
    const refused = await begin('/runs/first', [['x-amz-expected-bucket-owner', '111111111111']]);
    expect(await refused.receive()).toMatchObject({ status: 403, interim: [] });
    const accepted = await begin('/runs/large');
    await accepted.readAtLeast(1);
    accepted.resume();
    accepted.send(body);
    expect(await accepted.receive()).toMatchObject({ status: 200, interim: [100] });
    accepted.end();

    const aborted = await connectTo(b);
    const unframed = { method: 'PUT', target: '/runs/aborted', payload: 'UNSIGNED-PAYLOAD' };
    aborted.sendHead(
      'PUT',
      '/runs/aborted',
      signFor(b, { ...unframed, headers: [['transfer-encoding', 'chunked']] }).headers,
    );
    aborted.send('3\r\nabc\r\n');
    await ask(b, 'HEAD /runs/first', { headers: atHome });
    aborted.end();
    await expect.poll(() => a.log.filter((line) => /"audit".*\/runs\/aborted/.test(line))).toHaveLength(1);
    expect((await ask(a, 'HEAD /runs/aborted')).status).toBe(404);
  });

  test('lets the home apply policies to the real client, and refuses a key that is disabled here', async () => {
    const Condition = { IpAddress: { 'aws:SourceIp': '192.0.2.7/32' }, Bool: { 'aws:SecureTransport': 'true' } };
    const statement = { Effect: 'Allow', Action: 's3:PutObject', Resource: 'arn:aws:s3:::runs/narrow/*' };
    const key = await createKey(a, 'narrow', [{ ...statement, Condition }]);
    const proxied = [
      ['x-forwarded-for', '192.0.2.7'],
      ['x-forwarded-proto', 'https'],
    ] as const;
    await expect.poll(async () => (await ask(b, 'PUT /runs/narrow/x', { key, headers: proxied })).status).toBe(200);
    expect(errorCode(await ask(b, 'PUT /runs/other', { key, headers: proxied }))).toBe('AccessDenied');
    expect(errorCode(await ask(b, 'PUT /runs/narrow/x', { key }))).toBe('AccessDenied');
    expect(errorCode(await ask(a, 'PUT /runs/narrow/x', { key, headers: proxied }))).toBe('AccessDenied');
    await expect.poll(() => a.log.join()).toMatch(/"result":"ok","source":"192.0.2.7","via_site":"b"/);

    const tlsKey = await createKey(a, 'tls', [
      { ...statement, Condition: { Bool: { 'aws:SecureTransport': String(usesTls) } } },
    ]);
    await expect.poll(async () => (await ask(b, 'PUT /runs/narrow/y', { key: tlsKey })).status).toBe(200);
    await b.admin.setKey({ accessKeyId: key.accessKeyId, enabled: false });
    expect(errorCode(await ask(b, 'PUT /runs/narrow/x', { key, headers: proxied }))).toBe('InvalidAccessKeyId');
    expect(
      (
        await send(b, 'PUT /runs/anonymous', [
          ['host', 'b'],
          ['content-length', '0'],
        ])
      ).status,
    ).toBe(403);
  });

  test("lets the root key change the bucket's policy", async () => {
    await newBucket('public');
    const statement = { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::public/*' };
    await ask(b, 'PUT /public?policy', { body: JSON.stringify({ Version: '2012-10-17', Statement: [statement] }) });
    for (const site of [a, b]) expect((await send(site, 'GET /public/first', [['host', 'x']])).status).toBe(200);
  });

  test('copies only from buckets with the same home', async () => {
    for (const site of [a, b]) {
      await ask(site, 'PUT /local');
      await ask(site, 'PUT /local/key', { body: site.name });
    }
    const copy = (from: string, to: string) => ask(b, `PUT ${to}`, { headers: [['x-amz-copy-source', from]] });
    expect((await copy('/local/key', '/runs/copy')).text).toMatch(/InvalidRequest.*local is not replicated from there/);
    await ask(b, 'PUT /runs/source', { body: 'shared' });
    for (const to of ['/runs/copy', '/local/copy']) {
      await copy('/runs/source', to);
      expect((await ask(b, `GET ${to}`)).text).toBe('shared');
    }
  });

  test('names the home while it is down, keeps reading, and writes again when it is back', async () => {
    await a.stop();
    const { status, text } = await ask(b, 'PUT /runs/later', { body: 'x' });
    expect([status, text]).toEqual([503, expect.stringContaining('home site a, which cannot be reached')]);
    expect((await ask(b, 'GET /runs/first')).status).toBe(200);
    await a.start();
    await ask(b, 'PUT /runs/later', { body: 'x' });
    expect((await ask(b, 'GET /runs/later')).text).toBe('x');
  });
});
