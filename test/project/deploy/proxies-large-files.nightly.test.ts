/** Large uploads through the proxies that `copyset balancer` configures. */

import { mkdtemp, open, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { CreateBucketCommand, HeadObjectCommand } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { installIfPossible } from '../../../tools/engines/debian.ts';
import { output } from '../../api/s3/stock-clients/support/presence.ts';
import { startDev } from '../../support/dev-process.ts';
import { sized } from '../../support/size.ts';
import { testCertificate } from '../../support/test-certificate.ts';
import { proxyNames, RunningProxy, tlsClient } from './proxy.ts';

const partBytes = 64 * MiB;
const uploadBytes = sized({ sample: 2, full: 80 }) * partBytes;

const needed = { nginx: 'nginx-light', haproxy: 'haproxy' };
const missing = Object.entries(needed).flatMap(([program, name]) => installIfPossible(program, name) ?? []);
const title = ['behind proxies', ...missing].join(', skipped: ');

type Target = { readonly endpoint: string; readonly accessKeyId: string; readonly secretAccessKey: string };

let folder: string;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-proxies-'));
  await writeFile(join(folder, 'certificate.pem'), testCertificate.cert);
  await writeFile(join(folder, 'key.pem'), testCertificate.key, { mode: 0o600 });
});

afterAll(() => rm(folder, { recursive: true }));

/** A sparse file, in which every block has other content, so that each is stored. */
async function makeFile(bytes: number): Promise<string> {
  const path = join(folder, `${bytes}`);
  await using file = await open(path, 'w');
  await file.truncate(bytes);
  for (let at = 0; at < bytes; at += 8 * MiB) await file.write(`block at ${at}`, at);
  return path;
}

async function upload(path: string, target: string, { endpoint, accessKeyId, secretAccessKey }: Target): Promise<void> {
  const program = fileURLToPath(new URL('../../../bin/copyset.mjs', import.meta.url));
  await output(process.execPath, [program, 'cp', path, target, '--endpoint', endpoint, '--part-bytes', '64MiB'], {
    ...process.env,
    AWS_ACCESS_KEY_ID: accessKeyId,
    AWS_SECRET_ACCESS_KEY: secretAccessKey,
    NODE_EXTRA_CA_CERTS: join(folder, 'certificate.pem'),
  });
}

describe.skipIf(missing.length > 0)(title, () => {
  test.each(proxyNames)('%s: an upload in large parts arrives whole', async (name) => {
    await using dev = await startDev(join(folder, `upload-${name}`), '--volumes', '1');
    await using proxy = await RunningProxy.start(name, { folder, servers: [dev.ready] });
    const client = tlsClient(proxy.endpoint, dev.ready, 3);
    await client.send(new CreateBucketCommand({ Bucket: 'bucket' }));
    await upload(await makeFile(uploadBytes), 's3://bucket/upload', { ...dev.ready, endpoint: proxy.endpoint });
    const { ContentLength, ETag } = await client.send(new HeadObjectCommand({ Bucket: 'bucket', Key: 'upload' }));
    expect([ContentLength, ETag]).toEqual([uploadBytes, expect.stringContaining(`-${uploadBytes / partBytes}"`)]);
  });
});
