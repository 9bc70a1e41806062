/** What is special about batches. test/api/s3/batches/ compares their entries with single requests. */
import { execFileSync } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { linkSync, mkdirSync, mkdtempDisposableSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync, zstdCompressSync } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { archiveOf, batch, brief, extractHeaders, resultsIn } from '../../../../test/support/batches.ts';
import { newFileVolume } from '../../../../test/support/file-volumes.ts';
import { errorCode, startTestS3Api, type TestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import { type HeaderList, presign, sha256Hex } from '../../../../test/support/s3-signer.ts';
import { testCertificate } from '../../../../test/support/test-certificate.ts';
import { type Clock, systemClock } from '../../../base/clock.ts';
import type { AuditEntry } from '../../../base/observe/audit.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { maxArchiveBytes } from '../../../contracts/s3/batch.ts';
import { amzDate } from '../../../contracts/s3/sigv4/canonical.ts';
import { removeAccessKey } from '../../../store/catalog/access-keys.ts';
import { scanRepairQueue } from '../../../store/catalog/repair-queue.ts';
import { noteRequest } from '../http/request-audit.ts';

const allow = (Action: string, keys = '*') => ({ Effect: 'Allow', Action, Resource: `arn:aws:s3:::bucket/${keys}` });
const numbers = (count: number) => Array.from({ length: count }, (_, at) => String(at));
const md5 = (bytes: Uint8Array | string) => createHash('md5').update(bytes);

function sendAnonymously(s3: TestS3Api, { method, target, body }: ReturnType<typeof batch>) {
  return fetch(`http://127.0.0.1:${s3.server.address.port}${target}`, { method, body: new Uint8Array(body) }).then(
    async (reply) => ({ status: reply.status, body: Buffer.from(await reply.arrayBuffer()) }),
  );
}

describe('a download', () => {
  test('has one member for each entry, in order, and tar unpacks it silently', async () => {
    await using s3 = await startTestS3Api();
    const [long, large] = [`${'ü/'.repeat(100)}long`, 'x'.repeat(MiB + 1)];
    await s3.ask(batch('put', ['a', long, { key: 'empty', content: '' }, { key: 'large', content: large }]));
    const reply = await s3.ask(batch('get', ['a', 'missing', 'large', long, 'empty', 'a', '']));
    expect(brief(reply)).toEqual(['a', 'NoSuchKey', large, long, '', 'a', 'InvalidArgument']);
    using folder = mkdtempDisposableSync(join(tmpdir(), 'copyset-batch-'));
    const unpack = 'tar -xf - 2>&1 && cat bucket/a _errors/1.json';
    expect(execFileSync('sh', ['-c', unpack], { input: reply.body, cwd: folder.path }).toString()).toBe(
      'a{"key":"missing","status":404,"code":"NoSuchKey","message":"The key does not exist"}',
    );
  });

  test('has no content that tar would take for further members', async () => {
    await using s3 = await startTestS3Api();
    const content = archiveOf([{ key: 'outside', content: 'x' }]).toString('utf8', 0, 1024);
    await s3.put('/bucket/full/', content);
    await s3.put('/bucket/empty/', '');
    const reply = await s3.ask(batch('get', ['full/', 'empty/']));
    using folder = mkdtempDisposableSync(join(tmpdir(), 'copyset-batch-'));
    execFileSync('tar', ['-xf', '-'], { input: reply.body, cwd: folder.path });
    expect(readdirSync(folder.path).sort()).toEqual(['_index.json', '_objects', 'bucket']);
    expect(brief(reply)).toEqual([content, '']);
  });

  test('reads ranges of a small block from real volumes, and takes no copy for damaged', async () => {
    using folder = mkdtempDisposableSync(join(tmpdir(), 'copyset-batch-'));
    await using volumes = new AsyncDisposableStack();
    await using s3 = await startTestS3Api({
      async openVolume(id) {
        mkdirSync(join(folder.path, id));
        return volumes.adopt(await newFileVolume(join(folder.path, id), id), (each) => each.close());
      },
    });
    await s3.put('/bucket/a', '0123456789');
    // Only a segment that an earlier read has opened can be read at once.
    await s3.get('/bucket/a');
    const ranges = ['bytes=0-3', 'bytes=4-6', 'bytes=-2', 'bytes=0-'];
    const entries = ranges.map((range) => ({ key: 'a', headers: { range } }));
    expect(brief(await s3.ask(batch('get', entries)))).toEqual(['0123', '456', '89', '0123456789']);
    await s3.storage.settle();
    expect(await Array.fromAsync(scanRepairQueue(s3.storage.kv))).toEqual([]);
  });

  test('marks an object whose data is lost, and goes on', async () => {
    await using s3 = await startTestS3Api();
    await s3.ask(batch('put', ['small', { key: 'large', content: randomBytes(300 * KiB) }]));
    for (const { volume } of s3.storage.registry.all()) {
      if (volume === undefined) continue;
      const token = await volume.deleteToken();
      for (const { address } of await volume.list({ limit: 10 })) await volume.delete(address, { token });
    }
    await s3.put('/bucket/a', 'a');
    const reply = await s3.ask(batch('get', ['a', 'small', 'a', 'large', 'a']));
    expect(brief(reply)).toEqual(['a', 'ServiceUnavailable', 'a', 'ServiceUnavailable', 'a']);
  });

  test('notices a key that is removed meanwhile, and a client that leaves frees its memory', async () => {
    await using s3 = await startTestS3Api();
    await s3.put('/bucket/a', randomBytes(200 * KiB));
    const key = await s3.createKey('reader', [allow('s3:GetObject')]);
    const request = { ...batch('get', new Array(200).fill('a')), key };
    const [staying, leaving] = [await s3.connect(), await s3.connect()];
    for (const connection of [staying, leaving]) {
      connection.sendHead(request.method, request.target, s3.sign(request).headers);
      connection.send(request.body);
      await connection.arrived(/200 OK/);
      connection.pause();
    }
    leaving.end();
    await removeAccessKey(s3.storage.context.kv, key.accessKeyId);
    await systemClock.sleep(60);
    staying.resume();
    const results = resultsIn(await staying.receive());
    staying.end();
    expect([results[0]?.status, results.at(-1)]).toMatchObject([200, { code: 'InvalidAccessKeyId' }]);
    await expect.poll(() => s3.records.filter(({ method }) => method === 'POST')).toHaveLength(2);
    expect(s3.storage.context.memory.inUse).toBe(0);
  });

  test('without a key gets only what is public', async () => {
    await using s3 = await startTestS3Api();
    expect((await sendAnonymously(s3, batch('get', []))).status).toBe(403);
    await s3.delete('/bucket?publicAccessBlock');
    await s3.put('/bucket?ownershipControls', ownership);
    await s3.ask(batch('put', ['closed', { key: 'open', headers: { 'x-amz-acl': 'public-read' } }]));
    const reply = await sendAnonymously(s3, batch('get', ['open', 'closed', 'missing']));
    expect(brief(reply)).toEqual(['open', 'AccessDenied', 'AccessDenied']);
    expect((await sendAnonymously(s3, batch('put', ['new']))).status).toBe(403);
  });
});

const ownership = '<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>';

test.each(['get', 'head', 'put', 'copy'] as const)('%s takes 0 to 1,000 entries', async (kind) => {
  await using s3 = await startTestS3Api();
  const narrow = await s3.createKey('narrow', [allow('s3:*', 'own/*')]);
  expect(brief(await s3.ask({ ...batch(kind, []), key: narrow }))).toEqual([]);
  const stranger = await s3.createKey('stranger', [{ ...allow('s3:*'), Resource: 'arn:aws:s3:::other/*' }]);
  expect(errorCode(await s3.ask({ ...batch(kind, []), key: stranger }))).toBe('AccessDenied');
  expect((await s3.ask(batch(kind, numbers(1001)))).text).toContain('at most 1000 entries');
  expect(await s3.keys()).toEqual([]);
  expect(brief(await s3.ask({ ...batch(kind, numbers(1000)), key: narrow }))).toHaveLength(1000);
});

test.each([
  '',
  '[]',
  '{"objects":{}}',
  '{"objects":["a"]}',
  '{"objects":[],"bucket":"other"}',
  '{"objects":[{"key":1}]}',
  '{"objects":[{"key":"a","versionID":"1"}]}',
  '{"objects":[{"key":"a","headers":{"range":1}}]}',
  '['.repeat(100),
])('the document %s is refused', async (body) => {
  await using s3 = await startTestS3Api();
  expect((await s3.post('/bucket?copyset-get', body)).text).toContain('must be JSON like');
});

describe('the headers of an entry', () => {
  test('cannot change what a policy sees of the sender', async () => {
    await using s3 = await startTestS3Api();
    await s3.put('/bucket/a', 'a');
    const Condition = { StringEquals: { 'aws:Referer': 'inside', 's3:authType': 'REST-HEADER' } };
    const key = await s3.createKey('reader', [{ ...allow('s3:GetObject'), Condition }]);
    const forged = batch('get', ['a', { key: 'a', headers: { Referer: 'inside' } }]);
    expect(brief(await s3.ask({ ...forged, key }))).toEqual(['AccessDenied', 'InvalidArgument']);
    expect(brief(await s3.ask({ ...batch('get', ['a']), key, headers: [['referer', 'inside']] }))).toEqual(['a']);
  });

  test('cannot select another operation, or be what HTTP forbids', async () => {
    await using s3 = await startTestS3Api();
    await s3.put('/bucket/a', 'a');
    expect(brief(await s3.ask(batch('copy', ['a'])))).toEqual(['InvalidRequest']);
    const headers = [
      { 'x-amz-copy-source': 'bucket/a' },
      Object.fromEntries(extractHeaders),
      { 'content-type': 'a\r\nb: c' },
      { 'x-amz-meta-a': 'x'.repeat(40_000) },
    ];
    const uploads = headers.map((each, at) => ({ key: `${at}`, content: '', headers: each }));
    const codes = ['InvalidRequest', 'InvalidRequest', 'InvalidArgument', 'RequestHeaderSectionTooLarge'];
    expect(brief(await s3.ask(batch('put', uploads)))).toEqual(codes);
    expect([await s3.keys(), (await s3.get('/bucket/a')).text]).toEqual([['a'], 'a']);
  });

  test('include the fence and the encryption of the batch, and cannot replace them', async () => {
    await using s3 = await startTestS3Api();
    const { fence } = JSON.parse((await s3.post('/bucket/job?copyset-lock')).text) as { fence: string };
    const sse = ['x-amz-server-side-encryption', 'AES256'] as const;
    const put = (lock: string) =>
      s3.ask({
        ...batch('put', ['a', { key: 'b', headers: { 'x-amz-meta-copyset-lock': fence } }]),
        headers: [['x-amz-meta-copyset-lock', lock], sse],
      });
    expect(brief(await put('job:0'))).toEqual(['PreconditionFailed', 'InvalidArgument']);
    expect(resultsIn(await put(fence))).toMatchObject(new Array(2).fill({ headers: Object.fromEntries([sse]) }));
  });
});

describe('a signature that does not cover the entries', () => {
  const extract = {
    method: 'PUT',
    target: '/bucket/one',
    headers: extractHeaders,
    body: archiveOf([{ key: 'a', content: '' }]),
  };

  test.each([batch('get', ['a']), batch('put', ['a']), extract])('is refused for $target', async (request) => {
    await using s3 = await startTestS3Api();
    const headers: HeaderList = [['host', 'test'], ...('headers' in request ? request.headers : [])];
    const unsigned = { ...request, payload: 'UNSIGNED-PAYLOAD' };
    const target = request.target.includes('?') ? `${request.target}=` : request.target;
    const url = presign(testKey, { ...unsigned, target, headers, amzDate: amzDate(systemClock.wallMs()) });
    const connection = await s3.connect();
    connection.sendHead(request.method, url.target, [...headers, ['content-length', String(request.body.byteLength)]]);
    expect((await connection.receive()).body.toString()).toContain('cannot use a presigned URL');
    connection.end();
    expect((await s3.ask(unsigned)).text).toContain('must cover its body');
    expect(await s3.keys()).toEqual([]);
    const digest = ['content-md5', md5(request.body).digest('base64')] as const;
    expect((await s3.ask({ ...unsigned, headers: [...headers, digest] })).status).toBe(200);
  });

  test('is enough only for the form of MinIO with TLS, unless a policy forbids it', async () => {
    await using s3 = await startTestS3Api({ tls: testCertificate });
    const payload = 'UNSIGNED-PAYLOAD';
    expect((await s3.ask({ ...extract, payload })).status).toBe(200);
    for (const kind of ['get', 'put'] as const)
      expect((await s3.ask({ ...batch(kind, ['a']), payload })).text).toContain('must cover its body');
    const Condition = { StringNotEquals: { 's3:x-amz-content-sha256': payload } };
    const key = await s3.createKey('writer', [{ ...allow('s3:PutObject'), Condition }]);
    expect(errorCode(await s3.ask({ ...extract, key, payload }))).toBe('AccessDenied');
    expect((await s3.ask({ ...extract, key })).status).toBe(200);
  });
});

function tarOf(fill: (folder: string) => void, ...args: string[]): Buffer {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'copyset-batch-'));
  writeFileSync(join(folder.path, 'a'), 'a');
  fill(folder.path);
  return execFileSync('tar', [...args, '-cf', '-', '-C', folder.path, '.']);
}

describe('an upload', () => {
  const good = archiveOf([{ key: 'a', content: 'a' }]);

  test.each<[string, () => Buffer]>([
    ['is a link', () => tarOf((folder) => symlinkSync('a', join(folder, 'b')))],
    ['is a link', () => tarOf((folder) => linkSync(join(folder, 'a'), join(folder, 'b')))],
    ['a pipe', () => tarOf((folder) => execFileSync('mkfifo', [join(folder, 'b')]))],
    ['has a twice', () => batch('put', ['a', 'b', 'a']).body],
    ['longer than 1024 bytes', () => batch('put', ['a', 'x'.repeat(1025)]).body],
    ['cut off', () => batch('put', ['a', 'b']).body.subarray(0, 1600)],
    ['cut off', () => batch('put', ['a', 'b']).body.subarray(0, 1024)],
    ['global PAX record minio.', () => tarOf(() => {}, '--format=pax', '--pax-option=minio.metadata.expires=0')],
    ['cut off', () => gzipSync(good.subarray(0, 1024))],
    ['data follows its end', () => Buffer.concat([good, good])],
    ['cannot be unpacked with gzip', () => gzipSync(good).subarray(0, -3)],
    ['unpacked archive is larger', () => gzipSync(Buffer.concat([good, Buffer.alloc(maxArchiveBytes)]))],
    ['unpacked archive is larger', () => zstdCompressSync(Buffer.concat([good, Buffer.alloc(maxArchiveBytes)]))],
    ['compressed with bzip2', () => Buffer.from('BZh91AY&SY and so on')],
    ['compressed with S2', () => Buffer.from('ff060000533273547754', 'hex')],
  ])('stores nothing if the error says "%s" (%#)', async (problem, archive) => {
    await using s3 = await startTestS3Api();
    const reply = await s3.post('/bucket?copyset-put', archive());
    expect([reply.status, reply.text, await s3.keys()]).toEqual([400, expect.stringContaining(problem), []]);
  });

  test('stores nothing before its whole body is verified, and a large one is refused before it is sent', async () => {
    await using s3 = await startTestS3Api();
    const request = batch('put', ['a']);
    expect(errorCode(await s3.ask({ ...request, payload: sha256Hex('other') }))).toBe('XAmzContentSHA256Mismatch');
    expect(errorCode(await s3.ask({ ...request, headers: [['x-amz-checksum-crc32', 'AAAAAA==']] }))).toBe('BadDigest');
    const large = await s3.ask({ ...request, body: '', headers: [['content-length', String(maxArchiveBytes + 1)]] });
    expect([errorCode(large), await s3.keys()]).toEqual(['EntityTooLarge', []]);
  });

  test('gets a short index, however long the text is that its errors quote', async () => {
    await using s3 = await startTestS3Api();
    const reply = await s3.ask(batch('put', [{ key: 'a', headers: { ['\x01'.repeat(60_000)]: '' } }]));
    expect(brief(reply)).toEqual(['InvalidArgument']);
    expect(reply.body.byteLength).toBeLessThan(maxArchiveBytes / 1000);
  });

  test('of the largest size fits into the least memory, also twice at once', async () => {
    await using s3 = await startTestS3Api({ limits: { heldResponseBytes: 17 * MiB } });
    const request = batch('put', [{ key: 'a', content: Buffer.alloc(maxArchiveBytes - 1536) }]);
    expect((await Promise.all([s3.ask(request), s3.ask(request)])).map(brief)).toEqual([[200], [200]]);
  });

  test('writes last files last, and only if all other entries have succeeded', async () => {
    await using s3 = await startTestS3Api();
    const keys = ['run/_SUCCESS', 'run/step/_SUCCESS', 'run/step/.metadata', 'run/step/data'];
    const refused = await s3.ask(
      batch('put', [...keys, { key: 'b', headers: { 'content-md5': md5('').digest('base64') } }]),
    );
    expect([refused.status, ...brief(refused)]).toEqual([
      422,
      ...new Array(3).fill('OperationAborted'),
      200,
      'BadDigest',
    ]);
    expect(await s3.keys()).toEqual(['run/step/data']);
    await s3.recorded(6);
    expect((await s3.ask(batch('put', keys))).status).toBe(200);
    await s3.recorded(11);
    expect(s3.records.slice(6, 10).map(({ target }) => target)).toMatchObject(
      keys.toReversed().map((key) => ({ key })),
    );
  });
});

describe("MinIO's form of the upload", () => {
  const tree = (...args: string[]) =>
    tarOf(
      (folder) => {
        mkdirSync(join(folder, 'sub'));
        writeFileSync(join(folder, 'sub/b'), 'b');
      },
      ...args,
    );

  test.each<[string, () => Buffer]>([
    ['plain', tree],
    ['gzip', () => gzipSync(tree('--format=pax'))],
    ['zstd', () => zstdCompressSync(tree())],
    ['without an end', () => tree('--blocking-factor=1').subarray(0, -1024)],
    ['with a global comment', () => tree('--format=pax', '--pax-option=comment=commit')],
  ])('unpacks the paths of tar below a prefix (%s)', async (_, archive) => {
    await using s3 = await startTestS3Api();
    const body = archive();
    const reply = await s3.put('/bucket/x.tar', body, [...extractHeaders, ['x-amz-meta-minio-snowball-prefix', 'to']]);
    expect([reply.status, reply.headers.get('etag')]).toEqual([200, `"${md5(body).digest('hex')}"`]);
    await s3.put('/bucket/x.tar', body, [...extractHeaders, ['x-amz-meta-minio-snowball-ignore-dirs', 'true']]);
    expect(await s3.keys()).toEqual(['a', 'sub/b', 'to/a', 'to/sub/', 'to/sub/b']);
    expect((await s3.head('/bucket/a')).headers.has('x-amz-meta-snowball-auto-extract')).toBe(false);
  });

  test('gets the error of an entry, refuses a way out of its prefix, and needs the value true', async () => {
    await using s3 = await startTestS3Api();
    const key = await s3.createKey('narrow', [allow('s3:PutObject', 'own/*')]);
    const send = (keys: string[]) =>
      s3.ask({ method: 'PUT', target: '/bucket/x.tar', headers: extractHeaders, body: batch('put', keys).body, key });
    const denied = await send(['own/_SUCCESS', 'own/a', 'other']);
    expect([denied.status, denied.text]).toEqual([
      403,
      expect.stringContaining('2 of 3 files were not stored, such as other'),
    ]);
    expect(errorCode(await send(['own/b', 'own/../c']))).toBe('InvalidRequest');
    await s3.put('/bucket/plain', 'no archive', [['x-amz-meta-snowball-auto-extract', 'false']]);
    expect(await s3.keys()).toEqual(['own/a', 'plain']);
  });
});

test('entries are counted and audited like single requests, and no byte counts twice', async () => {
  const lines: AuditEntry[] = [];
  const log = {
    awaitCapacity: () => undefined,
    change: (_: string, line: AuditEntry) => lines.push(line),
    note: (line: AuditEntry) => lines.push(line),
  };
  const audit = { log, includesWrites: true };
  await using s3 = await startTestS3Api({ audit });
  const key = await s3.createKey('narrow', [allow('s3:*', 'own/*')]);
  const upload = batch('put', ['own/a', 'other']);
  await s3.ask({ ...upload, key });
  await s3.ask({ ...batch('copy', [{ key: 'own/b', headers: { 'x-amz-copy-source': 'bucket/own/a' } }]), key });
  const download = await s3.ask({ ...batch('get', ['own/a', 'other']), key });
  await s3.recorded(8);
  for (const record of s3.records) noteRequest(audit, record);
  expect(lines.map(({ action, resource, result, copy_source }) => [action, resource, result, copy_source])).toEqual([
    ['s3:PutObject', '/bucket/own/a', 'ok', undefined],
    ['s3:PutObject', '/bucket/own/b', 'ok', '/bucket/own/a'],
    ['s3:PutObject', '/bucket/other', 'refused', undefined],
    ['s3:GetObject', '/bucket/other', 'refused', undefined],
  ]);
  expect(new Set(lines.map(({ who }) => who))).toEqual(new Set([key.accessKeyId]));
  const team = 'user:narrow';
  // The entries of a batch run at the same time, so they end in any order.
  const entries = (from: number) => s3.records.slice(from, from + 2).sort((a, b) => a.status - b.status);
  expect([entries(0)[0], s3.records[2], ...entries(5), ...s3.records.slice(7)]).toMatchObject([
    { team, operation: 'PutObject', status: 200, receivedBytes: 5 },
    { team, operation: 'PutCopysetBatch', status: 422, receivedBytes: upload.body.byteLength - 10 },
    { team, operation: 'GetObject', status: 200, sentBytes: 5 },
    { team, operation: undefined, status: 403, sentBytes: 0 },
    { team, operation: 'GetCopysetBatch', status: 200, sentBytes: download.body.byteLength - 5 },
  ]);
});

describe('the limits of a team', () => {
  /** The time of the limits passes only while a request waits for them. */
  async function start(limits: Parameters<TestS3Api['createKey']>[3]) {
    const time = { ms: 0 };
    const sleep = async (ms: number) => {
      time.ms += ms;
    };
    const limitClock: Clock = { ...systemClock, monotonicMs: () => time.ms, sleep };
    const s3 = await startTestS3Api({ limitClock });
    const key = await s3.createKey('team', [allow('s3:*')], undefined, limits);
    return Object.assign(s3, { time, send: (request: ReturnType<typeof batch>) => s3.ask({ ...request, key }) });
  }

  test('count each entry, and refuse writes that have waited as long as a request may', async () => {
    await using s3 = await start({ requests: 2 });
    const results = brief(await s3.send(batch('put', numbers(60))));
    expect(results.indexOf('SlowDown')).toBeCloseTo(43, -1);
    expect(await s3.keys()).toHaveLength(results.indexOf('SlowDown'));
    const before = s3.time.ms;
    expect(new Set(brief(await s3.send(batch('get', new Array(99).fill('0')))))).toEqual(new Set(['0']));
    expect((s3.time.ms - before) / 1000).toBeCloseTo(50, 0);
  });

  test('refuse the last entries of copyset-head too, because it sends nothing meanwhile', async () => {
    await using s3 = await start({ requests: 2 });
    expect(brief(await s3.send(batch('head', numbers(200)))).indexOf('SlowDown')).toBeCloseTo(43, -1);
    expect(s3.time.ms / 1000).toBeCloseTo(20, -1);
  });

  test('count the bytes of downloads, and those of an archive after it is unpacked', async () => {
    await using s3 = await start({ writeBytes: MiB, readBytes: MiB });
    const upload = batch('put', [
      { key: 'a', content: Buffer.alloc(4 * MiB) },
      { key: 'b', content: Buffer.alloc(MiB / 8) },
    ]);
    expect((await s3.send({ ...upload, body: gzipSync(upload.body) })).status).toBe(200);
    expect(s3.time.ms / 1000).toBeCloseTo(3.1, 0);
    await s3.send(batch('get', ['a', ...new Array(16).fill('b')]));
    expect(s3.time.ms / 1000).toBeCloseTo(8.1, 0);
  });
});
