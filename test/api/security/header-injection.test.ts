/** Text from a client must never become a line of its own in a response, on whichever path it arrives. */

import { describe, expect, test } from 'vitest';
import { bucketRules } from '../../../src/api/s3/bucket-rules.ts';
import type { ForwardedRequest } from '../../../src/api/s3/forwarded-request.ts';
import { forward } from '../../../src/api/s3/forwarding.ts';
import { formatReplyHead } from '../../../src/api/s3/http/socket/writer.ts';
import { HeaderFields } from '../../../src/api/s3/request.ts';
import { forwardedS3 } from '../../../src/api/s3/server.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { byteSourceOf } from '../../../src/base/streams/byte-source.ts';
import { amzDate } from '../../../src/contracts/s3/sigv4/canonical.ts';
import { rootCredentials } from '../../../src/store/access/credentials.ts';
import { errorCode, startTestS3Api, type TestS3Api, testAccountId, testKey } from '../../support/s3-api.ts';
import { type HeaderList, presign, presignV2 } from '../../support/s3-signer.ts';
import { overwriteRecord } from './old-records.ts';

/** This metadata name ends the response, and begins a second one. */
const splittingName = 'a: b\r\ncontent-length: 0\r\n\r\nhttp/1.1 200 ok\r\nx-forged';
const badNames = [splittingName, 'a\nb', 'a b', 'a:b', 'a\0', 'ä', '\u212a'];
const host: HeaderList = [['host', 'test']];

const signers = {
  4: (name: string) => {
    const request = { method: 'PUT', target: '/bucket/key', headers: host, payload: 'UNSIGNED-PAYLOAD' };
    return presign(testKey, { ...request, amzDate: amzDate(systemClock.wallMs()) }, { query: [[name, 'v']] }).target;
  },
  2: (name: string) => {
    const expires = Math.floor(systemClock.wallMs() / 1000) + 60;
    const target = presignV2(testKey, { method: 'PUT', path: '/bucket/key', expires, headers: [[name, 'v']] });
    return target.replace(name, encodeURIComponent(name));
  },
};

async function putWithoutBody(s3Api: TestS3Api, target: string) {
  const connection = await s3Api.connect();
  connection.sendHead('PUT', target, [...host, ['content-length', '0']]);
  const { status, body } = await connection.receive();
  connection.end();
  return errorCode({ text: body.toString() }) ?? status;
}

describe('the HTTP server', () => {
  test.each([4, 2] as const)('refuses invalid header names in a presigned URL of version %i', async (version) => {
    await using s3Api = await startTestS3Api();
    for (const name of badNames)
      expect(await putWithoutBody(s3Api, signers[version](`x-amz-meta-${name}`)), name).toBe('InvalidArgument');
    expect(await s3Api.keys()).toEqual([]);
    expect(await putWithoutBody(s3Api, signers[version]('x-amz-meta-good'))).toBe(200);
  });

  test('serves and copies an object whose record has invalid headers, and omits those', async () => {
    await using s3Api = await startTestS3Api();
    await s3Api.put('/bucket/key', 'hello');
    const metadata = { ...Object.fromEntries(badNames.map((name) => [name, 'v'])), good: 'a\r\nb' };
    await overwriteRecord(s3Api.storage.context.kv, 'key', { metadata, cacheControl: 'a\r\nx-forged: b' });
    await s3Api.put('/bucket/copy', '', [['x-amz-copy-source', '/bucket/key']]);
    for (const target of ['/bucket/key', '/bucket/copy']) {
      const { status, text, headers } = await s3Api.get(target);
      expect({ status, text }).toEqual({ status: 200, text: 'hello' });
      expect([...headers].filter(([name]) => /meta|forged|cache/.test(name))).toEqual([
        ['x-amz-meta-good', '=?UTF-8?B?YQ0KYg==?='],
      ]);
    }
  });
});

test.each(badNames)('the HTTP server does not write the header name %j', (name) => {
  const framing = { isChunked: false, isLast: false, keepAliveTimeoutMs: 1000 };
  expect(() => formatReplyHead({ status: 200, headers: { [name]: 'v' } }, framing)).toThrow('invalid character');
});

describe('between sites', () => {
  const sender = { site: 'west', requestId: 'ID', domains: [], clientAddress: '127.0.0.1', isSecure: false };
  const noBody = async function* () {};

  function homeOf({ storage: { store, services } }: TestS3Api) {
    const access = { credentials: rootCredentials(testKey), accountId: () => testAccountId, ...bucketRules(store) };
    return forwardedS3({ ...access, services, clock: systemClock, log: () => undefined });
  }

  test.each<Partial<ForwardedRequest>>([
    { headers: ['host', 'test', 'x-amz-meta-a\r\nb', 'v'] },
    { headers: ['host', 'test', 'cache-control', 'a\r\nb: c'] },
    { target: '/bucket/key HTTP/1.1\r\n' },
    { method: 'PUT\n' },
  ])('a forwarded request with %j is refused', async (change) => {
    await using s3Api = await startTestS3Api();
    const request = { ...sender, method: 'PUT', target: '/bucket/key', headers: ['host', 'test'], ...change };
    const reply = await homeOf(s3Api)(request, noBody());
    let text = '';
    for await (const piece of reply.body) {
      text += Buffer.from(piece.bytes).toString();
      piece.release();
    }
    expect(text).toContain('characters that HTTP does not allow');
  });

  test('the reply of a site that runs an older version loses its invalid headers', async () => {
    await using s3Api = await startTestS3Api();
    const headers = { [`x-amz-meta-${splittingName}`]: 'v', 'x-amz-meta-good': 'v' };
    const store = { ...s3Api.storage.store, forward: async () => ({ status: 200, headers, body: noBody() }) };
    const head = { method: 'GET', target: '/bucket/key', headers: new HeaderFields(host.flat()) };
    const reply = await forward(store, head, {
      ...sender,
      isHome: true,
      changes: undefined,
      source: byteSourceOf(noBody()),
    });
    expect(reply.headers).toEqual({ 'x-amz-meta-good': 'v' });
  });
});
