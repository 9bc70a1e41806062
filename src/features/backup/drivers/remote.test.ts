/** The tests of volumes also run the conformance suite with moto, Ceph and HDFS. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { expectAllToFail, newS3RepositoryUrl, s3RepositoryTests } from '../../../../test/support/repository-files.ts';
import { startTestS3Api, type TestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import { UnrulyProxy } from '../../../../test/support/unruly-proxy.ts';
import { utf8 } from '../../../base/bytes.ts';
import { openRepositoryFiles } from './open-files.ts';

let s3Api: TestS3Api;
let proxy: UnrulyProxy;

beforeAll(async () => {
  s3Api = await startTestS3Api();
  proxy = await UnrulyProxy.start(s3Api.server.address.port);
});
afterAll(async () => {
  proxy.close();
  await s3Api.server.abort();
});

const service = () => ({ ...testKey, endpoint: proxy.endpoint, bucket: 'bucket' });

async function open(url: string) {
  const files = await openRepositoryFiles(url);
  onTestFinished(() => files.close());
  return files;
}

/** Starts a web server that answers every request with a page, and returns its address. */
async function startWebServer(status: number): Promise<string> {
  const server = createServer((_, response) => response.writeHead(status).end('<html></html>')).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => void server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

s3RepositoryTests(service);

test('a repository does not look empty if its key is wrong', async () => {
  await expectAllToFail(await newS3RepositoryUrl({ ...service(), secretAccessKey: 'wrong' }), 'access.denied');
});

test('a repository does not look empty if it cannot be reached', async () => {
  await expectAllToFail(await newS3RepositoryUrl({ ...service(), endpoint: 'http://127.0.0.1:9' }), 'not_serving');
});

test('a repository does not look empty if another kind of server answers', async () => {
  const [missing, found] = [await startWebServer(404), await startWebServer(200)];
  await expectAllToFail(await newS3RepositoryUrl({ ...service(), endpoint: `http://${missing}` }), 'disk.not_found');
  await expectAllToFail(`hdfs://${missing}/backups`, 'request.invalid');
  for (const url of [
    await newS3RepositoryUrl({ ...service(), endpoint: `http://${found}` }),
    `hdfs://${found}/backups`,
  ])
    await expect(Array.fromAsync((await open(url)).list('packs', {}))).rejects.toMatchObject({ code: 'unsupported' });
});

test('broken connections are retried, and a full repository says so', async () => {
  const files = await open(await newS3RepositoryUrl(service()));
  proxy.next(2, 'lose');
  await files.put('packs/a', [utf8('content')], {});
  proxy.next(2, 'cut');
  expect(await files.get('packs/a', undefined, {})).toEqual(utf8('content'));
  proxy.next(1, 'full');
  const error = { code: 'disk.full', details: { hint: expect.stringContaining('keep fewer backups') } };
  await expect(files.put('packs/b', [utf8('content')], {})).rejects.toMatchObject(error);
});

test('a URL names one repository, however it is spelled and whoever opens it', async () => {
  const credentials = new URL(await newS3RepositoryUrl(service())).searchParams.get('credentials');
  const s3 = await open(`s3://bucket//a%20b/?credentials=${credentials}&endpoint=http://host:80/`);
  expect(s3.url).toBe('s3://bucket/a b?endpoint=http://host');
  expect((await open('hdfs://b,a:1/x/?user=ann')).url).toBe('hdfs://a:1,b:9870/x');
});

test.each([
  ['s3://key:secret@bucket/a', /^write only the bucket/],
  ['s3://bucket/a', 'endpoint=URL&credentials=FILE'],
  ['hdfs://ann:secret@host/a', /^Write only the name nodes/],
  ['hdfs://host/a/../b', 'must not contain . or ..'],
  ['hdfs://host/', 'a directory below /'],
  ['sftp://ann:secret@host/a', /^A backup repository is a directory, or a URL with s3:\/\/ or hdfs:\/\/$/],
])('%s is refused', async (url, message) => {
  await expect(openRepositoryFiles(url)).rejects.toThrow(message);
});
