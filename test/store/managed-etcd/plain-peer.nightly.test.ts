/** A thief can record any URL for a member while the stolen site key still works. The record outlasts `node rekey`. */
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLog } from '../../../src/base/observe/log.ts';
import { Endpoint, generated } from '../../../src/store/kv/etcd/endpoint.ts';
import { Cluster } from '../../../src/store/kv/etcd/generated/rpc_pb.js';
import { findEtcd } from '../../../src/store/managed-etcd/etcd-program.ts';
import { foundCluster } from '../../../src/store/managed-etcd/found-cluster.ts';
import { nodeCredentials } from '../../../src/store/startup/site/authority.ts';
import { until } from '../../support/until.ts';
import { ManagedSite } from './managed-site.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';

skipWithoutEtcd();

test('etcd calls no member on another machine without TLS', async () => {
  await using stack = new AsyncDisposableStack();
  const { name, directory, host } = stack.use(await ManagedSite.create()).machine('a');
  const self = { name, client: `${host}:19004`, peer: `${host}:19005` };
  const tls = await nodeCredentials('the site key', [host]);
  const etcd = { program: await findEtcd(), directory, self, bindHost: host, tls, log: silentLog };
  stack.defer((await foundCluster(etcd, {})).stop);
  const calls = { http: 0, https: 0 };
  const peerURLs: string[] = [];
  for (const scheme of ['http', 'https'] as const) {
    const server = createServer((socket) => {
      calls[scheme] += 1;
      socket.destroy();
    });
    await once(stack.use(server).listen(0, '127.0.0.1'), 'listening');
    // This address leads to loopback, but etcd takes it for another machine.
    peerURLs.push(`${scheme}://0.0.0.0:${(server.address() as AddressInfo).port}`);
  }
  const endpoint = new Endpoint(self.client, { tls, clock: systemClock, callTimeoutMs: 30_000 });
  stack.defer(() => endpoint.close());
  await endpoint.call(generated(Cluster.method.memberAdd), { peerURLs, isLearner: true }, {});
  // etcd tries the URLs in turn.
  await until('several calls with TLS', () => calls.https >= 5);
  expect(calls.http).toBe(0);
});
