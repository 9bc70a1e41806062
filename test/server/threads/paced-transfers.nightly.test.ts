import { randomBytes } from 'node:crypto';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';

const policy = JSON.stringify({
  Version: '2012-10-17',
  Statement: [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }],
});

test('data threads send files in slices, and together stay below the limit', async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-paced-'));
  await using dev = await startDev(folder.path, '--threads', '2');
  const limits = { maxReadBytes: 8 * MiB, maxWriteBytes: 8 * MiB };
  const key = await connectAdmin(folder.path).createKey({ name: 'team', policy, ...limits });
  using client = new S3Client({ ...key, endpoint: dev.ready.endpoint });
  const body = randomBytes(2 * MiB);
  await client.ask({ method: 'PUT', target: '/bucket' });
  await client.ask({ method: 'PUT', target: '/bucket/key', body });
  const read = async () => (await client.ask({ method: 'GET', target: '/bucket/key' })).body.equals(body);
  const sinceMs = performance.now();
  // Only data that was read before is sent with `sendfile`.
  expect(await read()).toBe(true);
  expect(await Promise.all(Array.from({ length: 5 }, read))).not.toContain(false);
  expect(performance.now() - sinceMs).toBeGreaterThan(400);
});
