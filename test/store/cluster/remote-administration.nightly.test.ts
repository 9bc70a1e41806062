/** Administers a site of three nodes over TLS. */

import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { policy } from '../../api/admin/remote-store.ts';
import { S3Client } from '../../support/client.ts';
import { startDevSite } from '../../support/dev-site.ts';
import { testCertificate } from '../../support/test-certificate.ts';

test('every node accepts a key until it is disabled and adds to its usage, and calls avoid a paused node', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-tls-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const pem = join(folder, 'both.pem');
  await writeFile(pem, testCertificate.key + testCertificate.cert);
  await using site = await startDevSite('--admin-tls-cert', pem, '--admin-tls-key', pem);
  const urls = await Promise.all(site.nodes.map(async ({ admin }) => (await admin.status()).admin ?? ''));
  const tls = { ca: testCertificate.cert };
  const root = connectAdmin({ url: urls, credentials: site.ready, tls });
  const credentials = await root.createKey({ name: 'ann', policy: policy({ Action: 'admin:*' }) });
  const atNodes = urls.map((url) => connectAdmin({ url, credentials, tls }));
  for (const [at, admin] of atNodes.entries()) expect((await admin.status()).node).toBe(site.nodes[at]?.name);

  for (const admin of atNodes) {
    using client = new S3Client({ ...credentials, endpoint: (await admin.status()).endpoint });
    await client.ask({ method: 'GET', target: '/' });
  }
  const usage = async () => (await root.status()).teams?.find(({ team }) => team === 'user:ann');
  await expect.poll(usage, { timeout: 60_000, interval: 500 }).toMatchObject({ requests: 3 });

  await atNodes[1]?.setKey({ accessKeyId: credentials.accessKeyId, enabled: false });
  for (const admin of atNodes) await expect(admin.status()).rejects.toMatchObject({ code: 'access.denied' });

  process.kill(site.nodes[0].pid, 'SIGSTOP');
  try {
    expect(await root.listKeys()).toMatchObject([{ name: 'ann', state: 'disabled' }]);
  } finally {
    process.kill(site.nodes[0].pid, 'SIGCONT');
  }
});
