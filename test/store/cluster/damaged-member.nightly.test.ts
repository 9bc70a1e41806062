/** One bit of an object's record flips in the file of the member of etcd that the nodes read from. */
import { randomBytes } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { encodeBlockName } from '../../../src/contracts/storage/block-name.ts';
import { allVersions, versionCodec } from '../../../src/store/catalog/records/version.ts';
import { firstRecord } from '../../../src/store/catalog/stored.ts';
import { openCatalogAt } from '../../../src/store/startup/catalog/catalog-url.ts';
import { startEtcdCluster, whyNoEtcdCluster } from '../../../tools/engines/etcd-cluster.ts';
import { remedyByHand, untilReported } from '../../support/advice.ts';
import { flipBitInEtcd } from '../../support/etcd-damage.ts';
import { issueCodesIn } from '../../support/exported-issues.ts';
import { commandOn, untilSettled, waiting } from './operated-site.ts';
import { type ServedNode, ServedSite } from './served-site.ts';

const missing = whyNoEtcdCluster();
if (missing !== undefined) test.skip(`a damaged member: skipped: ${missing}`);

const body = randomBytes(300_000);
const options = ['--volumes', '1', '--keep-deleted', '0s', '--collect-period', '1s'];

async function startSite(stack: AsyncDisposableStack) {
  const { members } = stack.use(await startEtcdCluster());
  const catalog = `etcd://${members.map(({ endpoint }) => endpoint).join()}/copyset`;
  const site = stack.use(await ServedSite.create(catalog));
  const start = (at: 0 | 1 | 2) =>
    site.start(`n${at}`, { args: [...options, '--node-listen', `${members[at].host}:0`] });
  const nodes = await Promise.all([start(0), start(1), start(2)]);
  const [node] = nodes;
  await untilSettled(node, { volumes: { length: 3 } });
  await node.client.createBucket('models');
  await node.client.put('models', 'weights', body);
  const kv = await openCatalogAt(catalog);
  const version = present(await firstRecord(kv, versionCodec, allVersions), 'the version');
  await kv.close();
  return { members, nodes, node, start, version };
}

async function expectIntact(nodes: readonly ServedNode[]): Promise<void> {
  for (const { client } of nodes) {
    const found = await client.get('models', 'weights');
    expect(found?.body.byteLength).toBe(body.byteLength);
    expect(found?.body.equals(body)).toBe(true);
  }
}

/** Leaves garbage, and waits until it is gone. Exactly the copies of the object must then be left. */
async function expectCollection(node: ServedNode): Promise<void> {
  const { client } = node;
  await expect.poll(() => client.put('models', 'garbage', randomBytes(50_000)), waiting).toBeDefined();
  await expect.poll(() => client.delete('models', 'garbage').then(() => true), waiting).toBe(true);
  const blocks = async () => (await node.status()).volumes.map((volume) => volume.blocks);
  await expect.poll(async () => Math.max(...(await blocks())), waiting).toBeLessThan(2);
  expect(await blocks()).toEqual([1, 1, 1]);
}

describe.skipIf(missing !== undefined)('a damaged member', { timeout: 300_000 }, () => {
  test('with a wrong size serves no client, and is reported until it is replaced', async () => {
    await using stack = new AsyncDisposableStack();
    const { members, nodes, node, start, version } = await startSite(stack);
    const smaller = versionCodec.encode({ ...version.record, bytes: body.byteLength ^ 128 });
    await flipBitInEtcd(
      members[0].folder,
      version.value,
      smaller.findIndex((byte, at) => byte !== version.value[at]),
    );
    await expectIntact(nodes);
    const verified = await commandOn(node, 'catalog', 'verify');
    expect(verified.text).toContain('Member db1 of etcd is damaged');
    expect(verified.code).not.toBe(0);

    await nodes[2].stop();
    const reported = {
      summary: expect.stringContaining('a member of etcd is damaged'),
      survives: { nodesForReads: 0 },
    };
    for (const each of [node, nodes[1], await start(2)])
      await expect.poll(() => each.status(), waiting).toMatchObject(reported);
    const metrics = async () => (await fetch(`${node.metrics}/metrics`)).text();
    await expect.poll(() => metrics().then(issueCodesIn), waiting).toContain('catalog.member_damaged');
    await remedyByHand('catalog.member_damaged', node.directory, () => members[0].replace(members[1]));
    await untilSettled(node, { problems: [], survives: { nodesForReads: 1 } });
    expect(await commandOn(node, 'catalog', 'verify')).toMatchObject({ code: 0 });
  });

  test("with a wrong block's name makes collection delete nothing but garbage", async () => {
    await using stack = new AsyncDisposableStack();
    const { members, nodes, node, version } = await startSite(stack);
    await flipBitInEtcd(members[0].folder, encodeBlockName(present(version.record.blocks[0], 'the block').name), 10);
    await expectCollection(node);
    await expectIntact(nodes);
    await untilReported('catalog.member_damaged', node.directory);
  });

  test('that has lost a record stops collection until a majority decides, unlike one that is down', async () => {
    await using stack = new AsyncDisposableStack();
    const { members, nodes, node, version } = await startSite(stack);
    await members[2].kill();
    await expectCollection(node);
    // The key leaves the store's prefix, so no checksum shows which member is wrong.
    await flipBitInEtcd(members[0].folder, Buffer.concat([Buffer.from('copyset/d'), version.key]));
    await members[0].start();
    await expect
      .poll(async () => (await commandOn(node, 'catalog', 'verify')).text, waiting)
      .toContain('Start all members');
    for (const { client } of nodes) await expect(client.get('models', 'weights')).rejects.toThrow('503');
    await remedyByHand('catalog.damaged', node.directory, () => members[2].start());
    await expectCollection(node);
    await expectIntact(nodes);
  });
});
