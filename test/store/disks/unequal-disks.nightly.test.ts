/** Servers on file systems of different sizes. Each process mounts its own, in a private mount namespace. */
import { randomBytes } from 'node:crypto';
import { statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { eachBounded } from '../../../src/base/async/promises.ts';
import { KiB, MiB } from '../../../src/base/units.ts';
import { settingsKey } from '../../../src/store/catalog/records/lease.ts';
import { changeVolumes } from '../../../src/store/replica/change-volumes.ts';
import { openCatalogAt } from '../../../src/store/startup/catalog/catalog-url.ts';
import { followAdvice, remedyByHand, untilReported } from '../../support/advice.ts';
import type { S3Client } from '../../support/client.ts';
import { type Disk, resize, startOnDisks, whyNoPrivateDisks, withDisks } from '../../support/private-disks.ts';
import { runWithText } from '../../support/run-command.ts';
import { commandOn, untilSettled, waiting, withEtcd } from '../cluster/operated-site.ts';
import { type ServedNode, ServedSite } from '../cluster/served-site.ts';

async function usedBytesOf(pid: number, { path }: Disk): Promise<number> {
  const { blocks, bfree, bsize } = await statfs(`/proc/${pid}/root${path}`);
  return (blocks - bfree) * bsize;
}

/** Stores objects of one block each. The result checks them. */
async function store(client: S3Client, { objects, bytes }: { readonly objects: number; readonly bytes: number }) {
  const common = randomBytes(bytes - 8);
  const keys = Array.from({ length: objects }, () => randomBytes(4).toString('hex'));
  const bodyOf = (key: string) => Buffer.concat([Buffer.from(key), common]);
  const bounds = { atOnce: 8, maxBytes: 1, bytesOf: () => 0 };
  await eachBounded(keys, bounds, async (key) => void (await client.put('models', key, bodyOf(key))));
  return () =>
    eachBounded(keys, bounds, async (key) => {
      expect((await client.get('models', key))?.body.equals(bodyOf(key)), key).toBe(true);
    });
}

/** Chance alone makes the smallest disk differ by about 2.7 % with this many blocks. */
const manyBlocks = { objects: 4_000, bytes: 32 * KiB };

function expectEven(fills: readonly number[]): void {
  const mean = fills.reduce((sum, fill) => sum + fill, 0) / fills.length;
  console.log(`the disks are filled to ${fills.map((fill) => `${(100 * fill).toFixed(1)} %`).join(', ')}`);
  for (const fill of fills) expect(Math.abs(fill / mean - 1)).toBeLessThan(0.1);
}

describe.skipIf(whyNoPrivateDisks)('one machine', () => {
  /** The store begins with four disks. Two more are mounted. */
  const startStore = (stack: AsyncDisposableStack) =>
    startOnDisks(stack, {
      sizes: [100, 200, 200, 300, 400, 500],
      volumes: ['d0/v', 'd1/v', 'd2/v', 'd3/v'],
      args: ['--replicas', '2'],
    });

  test('fills disks of 1:2:2:3 evenly with two copies', async () => {
    await using stack = new AsyncDisposableStack();
    const { client, status } = await startStore(stack);
    await store(client, manyBlocks);
    const { volumes, issues } = await status();
    expectEven(volumes.map(({ liveBytes, totalBytes = 0 }) => liveBytes / totalBytes));
    expect(issues).toEqual([]);
  });

  test('follows new sizes, chosen weights and new disks', async () => {
    await using stack = new AsyncDisposableStack();
    const { directory, disks, program, client, status } = await startStore(stack);
    const [small, , , , added, larger] = disks as [Disk, Disk, Disk, Disk, Disk, Disk];
    const run = async (line: string) => {
      expect(await runWithText(['volume', ...line.split(' '), '--dir', directory])).toMatchObject({ code: 0 });
      return (await status()).volumes.map(({ weight }) => weight);
    };
    const check = await store(client, { objects: 50, bytes: KiB });
    resize(program.pid, { ...small, mebibytes: 300 });
    await followAdvice('volume.unbalanced', directory);
    expect(await run('ls')).toEqual([1.5, 1, 1, 1.5]);
    expect(await run('set d1 --weight 0.8')).toEqual([1.5, 0.8, 1, 1.5]);
    expect(await run('reweight')).toEqual([1.5, 0.8, 1, 1.5]);
    expect(await run('reweight d1')).toEqual([1.5, 1, 1, 1.5]);
    expect(await run(`add ${added.path}/v`)).toEqual([1.5, 1, 1, 1.5, 2]);
    expect(await run(`replace d2 ${larger.path}/v`)).toEqual([1.5, 1, 1.5, 2, 2.5]);
    await check();
  });
});

describe.skipIf(whyNoPrivateDisks)('nodes', () => {
  const catalogOf = withEtcd();

  async function startNodes(site: ServedSite, sizes: readonly number[], args: readonly string[] = []) {
    const start = async (mebibytes: number, at: number) => {
      const disk = { path: join(site.folder, `disk${at}`), mebibytes };
      const choices = { args: [...args, '--volumes', `${disk.path}/v`], under: withDisks([disk]) };
      return { ...(await site.start(`node${at}`, choices)), disk };
    };
    const nodes = await Promise.all(sizes.map(start));
    const [node] = nodes as unknown as [ServedNode];
    await untilSettled(node, { volumes: sizes.map(() => ({ state: 'active' })) });
    await node.client.createBucket('models');
    return nodes as [(typeof nodes)[number], ...typeof nodes];
  }

  test('that start together fill disks of 1:2:2:3 evenly', async () => {
    await using site = await ServedSite.create(catalogOf('even'));
    const nodes = await startNodes(site, [100, 200, 200, 300], ['--replicas', '2']);
    await store(nodes[0].client, manyBlocks);
    const fills = nodes.map(
      async ({ program, disk }) => (await usedBytesOf(program.pid, disk)) / (disk.mebibytes * MiB),
    );
    expectEven(await Promise.all(fills));
  });

  test('with equal weights and a full disk promise nothing, until they adopt the rule', async () => {
    await using site = await ServedSite.create(catalogOf('adopt'));
    const nodes = await startNodes(site, [400, 400, 400, 60]);
    const [node] = nodes;
    const weights = (await node.status()).volumes.map(({ weight }) => weight);
    expect(Math.min(...weights) / Math.max(...weights)).toBeCloseTo(60 / 400);
    const kv = await openCatalogAt(catalogOf('adopt'));
    const asBefore = { weight: 1, capacityBytes: undefined };
    await changeVolumes(kv, (entries) => entries.map((entry) => ({ ...entry, ...asBefore })));
    await kv.commit({ put: [{ key: settingsKey, value: randomBytes(8) }] });
    await kv.close();
    const singleEtcd = { code: 'catalog.no_redundancy' };
    await untilSettled(node, { survives: { nodesForWrites: 1 }, issues: [{ code: 'volume.unbalanced' }, singleEtcd] });
    const check = await store(node.client, { objects: 200, bytes: 512 * KiB });

    // This node has not answered `status` yet, so it does not know that the disk is full.
    const refusal = await commandOn(nodes[1] as ServedNode, 'node', 'maintenance', 'on', 'node2');
    expect(refusal.text).toContain('Without node node2, writes would fail');
    await untilReported('volume.full', node.directory);
    expect((await node.status()).survives).toMatchObject({ nodesForWrites: 0 });

    await remedyByHand('volume.full', node.directory, () => followAdvice('volume.unbalanced', node.directory));
    await untilSettled(node, { issues: [singleEtcd], underReplicatedBlocks: 0, survives: { nodesForWrites: 1 } });
    await nodes[2]?.stop();
    const isServing = () => store(node.client, { objects: 1, bytes: KiB }).then(Boolean, () => false);
    await expect.poll(isServing, waiting).toBe(true);
    await store(node.client, { objects: 40, bytes: 512 * KiB });
    await check();
  });
});
