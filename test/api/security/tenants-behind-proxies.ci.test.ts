/**
 * A proxy sends the requests of many clients over one connection. If a request gets two responses, the later responses
 * on that connection go to the wrong clients.
 */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { amzDate } from '../../../src/contracts/s3/sigv4/canonical.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { proxyNames, RunningProxy, startUpstream, whyNoProxies } from '../../project/deploy/proxy.ts';
import { S3Client } from '../../support/client.ts';
import { runHere } from '../../support/run-command.ts';
import { type HeaderList, presign } from '../../support/s3-signer.ts';

const missing = whyNoProxies();
const readsPerClient = 150;

type Tenant = { readonly bucket: string; readonly key: AccessKey; readonly content: string };

async function addTenant(directory: string, root: S3Client, bucket: string): Promise<Tenant> {
  await root.createBucket(bucket);
  const policy = `${directory}.${bucket}.json`;
  const statement = { Effect: 'Allow', Action: 's3:*', Resource: `arn:aws:s3:::${bucket}/*` };
  await writeFile(policy, JSON.stringify({ Version: '2012-10-17', Statement: [statement] }));
  const { out } = await runHere('key', 'create', bucket, '--policy', policy, '--dir', directory);
  return { bucket, key: JSON.parse(out) as AccessKey, content: `the bytes of ${bucket}` };
}

/** Sends a request for the tenant's object with a presigned URL, and returns the status and the body. */
async function send(endpoint: string, tenant: Tenant, method: string, query: HeaderList = []): Promise<string> {
  const headers = [['host', new URL(endpoint).host]] as const;
  const request = { method, target: `/${tenant.bucket}/object`, headers, payload: 'UNSIGNED-PAYLOAD' };
  const { target } = presign(tenant.key, { ...request, amzDate: amzDate(systemClock.wallMs()) }, { query });
  const response = await fetch(`${endpoint}${target}`, { method, body: method === 'PUT' ? tenant.content : null });
  return `${response.status} ${await response.text()}`;
}

async function distinctAnswers(endpoint: string, tenant: Tenant): Promise<string[]> {
  const answers = new Set<string>();
  const client = async () => {
    for (let read = 0; read < readsPerClient; read++) answers.add(await send(endpoint, tenant, 'GET').catch(String));
  };
  await Promise.all([client(), client()]);
  return [...answers];
}

describe.skipIf(missing)(`two tenants behind a proxy${missing ? `, skipped: ${missing}` : ''}`, () => {
  test('each receives only its own object, although one puts a response into a metadata name', async () => {
    await using running = new AsyncDisposableStack();
    const folder = running.adopt(await mkdtemp(join(tmpdir(), 'copyset-tenants-')), (path) =>
      rm(path, { recursive: true, force: true }),
    );
    const directory = join(folder, 'store');
    const server = running.use(await startUpstream(directory));
    const root = running.use(new S3Client(server.ready));
    const [attacker, victim] = [
      await addTenant(directory, root, 'attacker'),
      await addTenant(directory, root, 'victim'),
    ];
    const secondResponse = `http/1.1 200 ok\r\ncontent-length: ${attacker.content.length}`;
    const name = `x-amz-meta-a: b\r\ncontent-length: 0\r\n\r\n${secondResponse}\r\nx-forged`;
    for (const proxyName of proxyNames) {
      await using proxy = await RunningProxy.start(proxyName, { folder, servers: [server.ready], isPlain: true });
      for (const tenant of [attacker, victim]) expect(await send(proxy.endpoint, tenant, 'PUT')).toBe('200 ');
      const attack = await send(proxy.endpoint, attacker, 'PUT', [[name, 'v']]);
      const answers = await Promise.all([attacker, victim].map((tenant) => distinctAnswers(proxy.endpoint, tenant)));
      expect.soft(answers, proxyName).toEqual([[`200 ${attacker.content}`], [`200 ${victim.content}`]]);
      expect.soft(attack, proxyName).toMatch(/^400 .*InvalidArgument/s);
    }
  });
});
