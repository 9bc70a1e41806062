/** Balancers leave out a node that runs but cannot serve clients. */
import { expect, test } from 'vitest';
import { freePort } from '../../../tools/engines/child.ts';
import { startEtcd, whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { RunningProxy, whyNoProxies } from '../../project/deploy/proxy.ts';
import { S3Client } from '../../support/client.ts';
import { TcpProxy } from '../../support/tcp-proxy.ts';
import { untilSettled, waiting } from './operated-site.ts';
import { type ServedNode, ServedSite } from './served-site.ts';

const missing = whyNoEtcd() ?? whyNoProxies();

/** The probe of the Helm chart and of LVS. */
const probe = async ({ metrics }: ServedNode) => (await fetch(`${metrics}/readyz?readonlycode=200`)).status;

test.skipIf(missing !== undefined)(
  `nginx and the probe of Kubernetes leave out a node that is cut off${missing ? `, skipped: ${missing}` : ''}`,
  { timeout: 300_000 },
  async () => {
    await using stack = new AsyncDisposableStack();
    const proxyTo = async (port: number) => stack.adopt(await TcpProxy.start(port), (each) => each.close());
    const etcd = stack.adopt(await startEtcd(), (running) => running.stop());
    const site = stack.use(await ServedSite.create(`etcd://${etcd.endpoint}/copyset`));
    const port = await freePort();
    const [toA, toEtcd] = [await proxyTo(port), await proxyTo(Number(etcd.endpoint.split(':')[1]))];
    const addresses = ['--node-listen', `127.0.0.1:${port}`, '--node-address', `127.0.0.1:${toA.address.port}`];
    const [a, b, c] = await Promise.all([
      site.start('a', { args: ['--volumes', '3', ...addresses] }),
      site.start('b', { args: ['--volumes', '0', '--threads', '1'] }),
      site.start('c', { args: ['--volumes', '0'], catalog: `etcd://127.0.0.1:${toEtcd.address.port}/copyset` }),
    ]);
    await untilSettled(a);
    await a.client.createBucket('models');
    await a.client.put('models', 'kept', Buffer.alloc(100_000));
    const nginx = stack.use(
      await RunningProxy.start('nginx', { folder: site.folder, servers: [a, b, c], isPlain: true }),
    );
    const client = stack.use(new S3Client({ ...site.key, endpoint: nginx.endpoint }));

    // Node b loses the node that has the disks, and node c loses the catalog.
    toA.close();
    toEtcd.close();
    await expect.poll(() => Promise.all([a, b, c].map(probe)), waiting).toEqual([200, 503, 503]);
    // The data thread of node b learns about it a moment later.
    const leaving = { method: 'GET', target: '/', headers: [['x-copyset-if-not-ready', 'close']] } as const;
    await expect.poll(() => b.client.ask(leaving).catch((error) => error.code), waiting).toBe('ECONNRESET');
    for (let count = 0; count < 12; count++) expect((await client.get('models', 'kept'))?.status).toBe(200);
    for (let count = 0; count < 12; count++) await client.put('models', `new-${count}`, Buffer.alloc(1_000_000, count));
  },
);
