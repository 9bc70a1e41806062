/** The members of a fleet encrypt their blocks unless the operator turns that off. Nodes have the same option. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { freePort } from '../../../tools/engines/child.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { TcpProxy } from '../../support/tcp-proxy.ts';
import { download, TestEdge } from '../../support/test-edge.ts';

const [Bucket, host, text] = ['models', '127.0.0.1', 'readable weights '];

test.each([
  { encryptBlocks: undefined, isReadable: false },
  { encryptBlocks: 'off', isReadable: true },
] as const)('blocks on the wire between members: %o', async ({ encryptBlocks, isReadable }) => {
  await using site = await TestSite.start('main');
  await site.client().createBucket({ Bucket });
  await site.client().putObject({ Bucket, Key: 'weights', Body: Buffer.alloc(MiB, text) });
  const port = await freePort();
  const proxy = await TcpProxy.start(port);
  onTestFinished(() => proxy.close());
  const behindProxy = { memberListen: { host, port }, memberAddress: proxy.address, machine: 'first', encryptBlocks };
  await using first = await TestEdge.start(site.admin, 'gpu', [Bucket], behindProxy);
  await download(first.client(), Bucket, 'weights');
  const options = { memberListen: { host, port: 0 }, machine: 'second', encryptBlocks };
  await using second = await TestEdge.start({ addEdge: async () => first.grant }, 'gpu', [Bucket], options);
  await vi.waitUntil(() => second.status.fleet?.members.length === 2, { timeout: 20_000 });

  // Without the site, the block can only come from the first member.
  await site.stop();
  await vi.waitUntil(() => second.status.state === 'disconnected', { timeout: 20_000 });
  await download(second.client(), Bucket, 'weights');
  const wire = Buffer.concat(proxy.recorded.flat());
  expect(wire.byteLength).toBeGreaterThan(MiB);
  expect(wire.includes(text)).toBe(isReadable);
});
