import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { openCatalogAt } from './catalog-url.ts';

/** Serves only the metrics of etcd. Returns its address. */
async function startMember(version: string): Promise<string> {
  const metrics = `etcd_server_version{server_version="${version}"} 1\n`;
  const server = createServer((_, response) => response.end(metrics)).listen(0, '127.0.0.1');
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test.each([
  ['catalog', '3.4.23'],
  ['catalog', '3.6.8'],
  ['arbiter', '3.5.26'],
] as const)('the %s is refused if one member runs etcd %s', async (use, version) => {
  const [current, old] = [await startMember('3.7.5'), await startMember(version)];
  await expect(openCatalogAt(`etcd://${current},${old}/copyset`, use)).rejects.toMatchObject({
    code: 'precondition_failed',
    message: expect.stringContaining(`etcd ${version} at ${old} is too old. Upgrade all members to etcd 3.6.9`),
  });
});
