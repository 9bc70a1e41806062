/** An edge serves its clients with TLS and in data threads, which the simulation lacks. */
import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { S3Client } from '../../support/client.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { testCertificate } from '../../support/test-certificate.ts';
import { TestEdge } from '../../support/test-edge.ts';

test.for([0, 2])('an edge with TLS and %i threads forwards a write, and serves it', async (threads) => {
  await using site = await TestSite.start('main');
  const pem = join(site.directory, '../edge.pem');
  await writeFile(pem, `${testCertificate.cert}\n${testCertificate.key}`);
  await site.admin.createBucket({ bucket: 'models' });
  await using edge = await TestEdge.start(site.admin, 'far', ['models'], { threads, tls: { cert: pem, key: pem } });
  const target = { endpoint: edge.status.endpoint, ca: testCertificate.cert };
  using reader = new S3Client({ ...edge.grant, ...target });
  using writer = new S3Client({ ...site.server.credentials, ...target });
  const body = randomBytes(100_000);
  await writer.put('models', 'key', body);
  expect((await reader.get('models', 'key'))?.body.equals(body)).toBe(true);
  expect((await reader.get('models', 'key'))?.headers).toHaveProperty('x-copyset-view-age');
  // A key of the site gets a read plan, whose blocks come from the cache.
  const { disk } = edge.status.bytesFrom;
  expect((await writer.get('models', 'key'))?.body.equals(body)).toBe(true);
  expect(edge.status.bytesFrom.disk).toBe(disk + body.byteLength);
  expect(edge.status.front.threads).toEqual({ serving: threads, wanted: threads });
  expect(edge.status.front.memory.limitBytes).toBeGreaterThan(0);
  const metrics = await (await fetch(new URL('/metrics', edge.status.metrics))).text();
  expect(metrics).toMatch(new RegExp(`^copyset_download_bytes_total.*thread="${threads ? 'data' : 'main'}"`, 'm'));
});
