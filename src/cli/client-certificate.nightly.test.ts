import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { copyset, startDev } from '../../test/support/dev-process.ts';
import { runCommand } from '../../test/support/run-command.ts';
import { testCertificate } from '../../test/support/test-certificate.ts';

test('commands send the client certificate that the store asks for, and explain other TLS errors', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-client-'));
  const [cert, key, store] = ['cert.pem', 'key.pem', 'store'].map((name) => join(folder, name)) as [
    string,
    string,
    string,
  ];
  await writeFile(cert, testCertificate.cert);
  await writeFile(key, testCertificate.key);
  try {
    await using dev = await startDev(store, '--tls-cert', cert, '--tls-key', key, '--tls-client-ca', cert);
    const refused = await copyset('ls', '--dir', store);
    expect(refused).toMatchObject({ code: 2, err: expect.stringContaining('asks for a client certificate') });
    expect(await copyset('ls', '--dir', store, '--client-cert', cert, '--client-key', key)).toMatchObject({ code: 0 });
    const at = (scheme: string) => runCommand(['ls', '--endpoint', dev.ready.endpoint.replace('https', scheme)]);
    expect((await at('https')).err).toContain('NODE_EXTRA_CA_CERTS');
    expect((await at('http')).err).toContain('must begin with https://');
  } finally {
    await rm(folder, { recursive: true });
  }
});
