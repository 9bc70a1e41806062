/** Behind the configurations of `copyset balancer`, policies and the audit log see the client and not the proxy. */
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { request as httpRequest, type IncomingMessage } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PutBucketPolicyCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import { describe, expect, onTestFinished, test } from 'vitest';
import { S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { testCertificate } from '../../support/test-certificate.ts';
import { proxyNames, RunningProxy, tlsClient, whyNoProxies } from './proxy.ts';

/** The proxies connect from 127.0.0.1. Clients use other loopback addresses, which only Linux has by default. */
const [proxy, office, stranger] = ['127.0.0.1', '127.0.0.2', '127.0.0.3'];

const objects = { Principal: '*', Action: 's3:*', Resource: 'arn:aws:s3:::bucket/*' };
const inside = { ...objects, Effect: 'Allow', Condition: { IpAddress: { 'aws:SourceIp': [proxy, office] } } };
const policy = JSON.stringify({
  Statement: [inside, { ...objects, Effect: 'Deny', Condition: { Bool: { 'aws:SecureTransport': false } } }],
});

const forged = { 'x-forwarded-for': office, 'x-forwarded-proto': 'https' };

/** The status of an anonymous GET from this address. */
async function statusOf(url: string, localAddress: string, headers = {}): Promise<number | undefined> {
  const send = url.startsWith('https:') ? httpsRequest : httpRequest;
  const request = send(url, { localAddress, headers, family: 4, ca: testCertificate.cert, agent: false }).end();
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  return response.resume().statusCode;
}

const missing = [whyNoProxies(), process.platform !== 'linux' && 'needs Linux'].filter(Boolean);

describe.skipIf(missing.length > 0)(['trusted proxies', ...missing].join(', skipped: '), () => {
  test.each(['0', '2'])('in front of a server with %s threads', async (threads) => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-trusted-'));
    onTestFinished(() => rm(folder, { recursive: true, force: true }));
    const options = ['--threads', threads, '--trusted-proxies', proxy, '--audit-writes', 'on'];
    await using dev = await startDev(join(folder, 'store'), ...options);
    using direct = new S3Client(dev.ready);
    await direct.createBucket('bucket');
    const auditOf = (resource: string) => dev.audit.filter((line) => line.resource === resource);

    for (const name of proxyNames) {
      await using running = await RunningProxy.start(name, { folder, servers: [dev.ready] });
      const root = tlsClient(running.endpoint, dev.ready, 1);
      await root.send(new PutBucketPolicyCommand({ Bucket: 'bucket', Policy: policy }));
      await root.send(new PutObjectCommand({ Bucket: 'bucket', Key: name, Body: name }));
      root.destroy();
      const url = `${running.endpoint}/bucket/${name}`;
      expect(await statusOf(url, office, { 'x-forwarded-proto': 'http' })).toBe(200);
      expect(await statusOf(url, stranger)).toBe(403);
      expect(await statusOf(url, stranger, forged)).toBe(403);
      const sources = () => auditOf(`/bucket/${name}`).map(({ result, source }) => [result, source].join(' '));
      await expect.poll(() => sources().sort()).toEqual([`ok ${proxy}`, `refused ${stranger}`, `refused ${stranger}`]);
    }

    expect(await statusOf(`${dev.ready.endpoint}/bucket/nginx`, stranger, forged)).toBe(403);
    expect(await statusOf(`${dev.ready.endpoint}/bucket/nginx`, office, forged)).toBe(403);
  });

  test.each(proxyNames)('%s admits no outsider if the nodes do not trust it', async (name) => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-trusted-'));
    onTestFinished(() => rm(folder, { recursive: true, force: true }));
    await using dev = await startDev(join(folder, 'store'));
    using direct = new S3Client(dev.ready);
    await direct.createBucket('bucket');
    await using running = await RunningProxy.start(name, { folder, servers: [dev.ready] });
    const root = tlsClient(running.endpoint, dev.ready, 1);
    await root.send(new PutObjectCommand({ Bucket: 'bucket', Key: 'key', Body: name }));
    await root.send(new PutBucketPolicyCommand({ Bucket: 'bucket', Policy: JSON.stringify({ Statement: inside }) }));
    root.destroy();
    expect(await statusOf(`${dev.ready.endpoint}/bucket/key`, office)).toBe(200);
    for (const headers of [{}, forged])
      expect(await statusOf(`${running.endpoint}/bucket/key`, stranger, headers)).toBe(403);
  });
});
