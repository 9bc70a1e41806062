import { mkdtempDisposable, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { parseHdfsLocation, readToken } from './location.ts';

test('a URL names the name nodes, the path and the options', () => {
  const options = 'user=ann&replication=2&blocksize=128&capacity=10&token-file=/etc/token&tls=true&ca=/etc/ca.pem';
  expect(parseHdfsLocation(`hdfs://nn1:1234,nn2/a%20b/c?${options}`)).toEqual({
    nameNodes: ['nn1:1234', 'nn2:9871'],
    path: '/a b/c',
    user: 'ann',
    tokenFile: '/etc/token',
    tls: true,
    authoritiesFile: '/etc/ca.pem',
    replication: 2,
    blockBytes: 2 ** 27,
    capacityBytes: 10 * 2 ** 30,
  });
  expect(parseHdfsLocation('hdfs://[::1]:80,nn/x')).toMatchObject({ nameNodes: ['[::1]:80', 'nn:9870'], tls: false });
});

test.each([
  ['hdfs:///path', 'expected hdfs://HOST:PORT/PATH'],
  ['hdfs://host', 'expected hdfs://HOST:PORT/PATH'],
  ['hdfs://ho st/x', 'invalid name node'],
  ['hdfs://host/%', 'write %25'],
  ['hdfs://host/x?replicas=2', 'unknown option "replicas"; known are user'],
  ['hdfs://host/x?ca=/etc/ca.pem', 'write tls=true'],
  ['hdfs://host/x?blocksize=134217728', 'blocksize must be a whole number from 1 to 65536'],
])('%s is rejected', (text, why) => {
  expect(() => parseHdfsLocation(text)).toThrow(why);
});

test('a file has a token alone, or the response that contains it', async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-token-'));
  const file = join(folder.path, 'token');
  const read = (text: string) => writeFile(file, `${text}\n`).then(() => readToken(file));
  const token = Buffer.from('\x02id\x08password\x12WEBHDFS delegation\x07nn:8020').toString('base64url');
  expect([await read(token), await read(JSON.stringify({ Token: { urlString: token } }))]).toEqual([token, token]);
  await expect(read('{"RemoteException":{}}')).rejects.toThrow('must contain the response');
});
