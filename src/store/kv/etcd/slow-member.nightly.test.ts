/** One of three members answers late, but within the timeout of a call. */
import { expect, test } from 'vitest';
import { TcpProxy } from '../../../../test/support/tcp-proxy.ts';
import { startEtcdCluster, whyNoEtcdCluster } from '../../../../tools/engines/etcd-cluster.ts';
import { utf8 } from '../../../base/bytes.ts';
import { numberOf, put } from '../conformance/support.conformance.ts';
import { openEtcdKv } from './etcd-kv.ts';

const missing = whyNoEtcdCluster();
const waiting = { timeout: 30_000 };

test.skipIf(missing !== undefined)(
  `a client leaves a slow member, but not for a copy, and its commit keeps its outcome${missing ? `: ${missing}` : ''}`,
  { timeout: 180_000 },
  async () => {
    await using stack = new AsyncDisposableStack();
    const { members } = stack.use(await startEtcdCluster());
    const proxies = await Promise.all(
      members.map(({ host, endpoint }) => TcpProxy.start(Number(endpoint.split(':')[1]), host)),
    );
    for (const proxy of proxies) stack.defer(() => proxy.close());
    const endpoints = proxies.map(({ address }) => `${address.host}:${address.port}`);
    const kv = await openEtcdKv({ endpoints, prefix: utf8('store/'), callTimeoutMs: 120_000 });
    stack.defer(() => kv.close());
    const read = async (key: string) => numberOf(await kv.get(utf8(key), { signal: AbortSignal.timeout(500) }));
    const proxyOf = async (key: string) => {
      await kv.get(utf8(key));
      return proxies.findIndex(({ recorded }) => Buffer.concat(recorded.flat()).includes(key));
    };

    // A client's first commit waits for the secret of the boundaries, and so would not be sent.
    await kv.commit({ put: [put('first', '1')] });
    const release = (proxies[await proxyOf('first probe')] as TcpProxy).holdAnswers();
    stack.defer(release);
    const create = kv.commit({ expect: [{ kind: 'absent', key: utf8('a') }], put: [put('a', '1')] });
    await expect.poll(() => read('a'), waiting).toBe(1);
    release();
    expect(await create).toMatchObject({ committed: true });

    // Now only a copy of a member is fast.
    const copy = ((await proxyOf('second probe')) + 1) % 3;
    await members[copy]?.restoreAlone('force-new-cluster');
    await expect.poll(() => kv.commit({ put: [put('a', '2')] }), waiting).toMatchObject({ committed: true });
    await kv.members();
    const releases = proxies.filter((_, at) => at !== copy).map((proxy) => proxy.holdAnswers());
    for (const each of releases) stack.defer(each);
    for (let attempt = 0; attempt < 5; attempt++) await expect(read('a')).rejects.toThrow();
    for (const each of releases) each();
    await expect.poll(() => read('a'), waiting).toBe(2);
  },
);
