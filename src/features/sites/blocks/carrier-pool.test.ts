import { expect, test } from 'vitest';
import { SimTime } from '../../../../test/support/sim-clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { hourMs, MiB } from '../../../base/units.ts';
import { nameBlock } from '../../../contracts/storage/block-name.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import type { SiteNodes } from '../replication.ts';
import { CarrierPool } from './carrier-pool.ts';

const delivery = { source: 'a', classInSource: 3, bucketId: '' as BucketId, key: '', classId: 3, quorum: 2 };
const blocks = [1, 2, 3].map((byte) => ({ name: nameBlock([Uint8Array.of(byte)]), bytes: 8 * MiB }));

/** Deals three blocks to nodes that need these times for a task, or fail with these errors. Returns who was called. */
function deal(nodes: Record<string, number | CopysetError>, holders = Object.keys(nodes)) {
  return poolOf(nodes, holders)(blocks);
}

function poolOf(nodes: Record<string, number | CopysetError>, holders = Object.keys(nodes)) {
  const time = new SimTime();
  const clock = time.clock();
  const called: string[] = [];
  const members = Object.keys(nodes).map((name) => ({ name, isLive: true }));
  const pool = new CarrierPool({
    clock,
    cluster: { name: 'a', nodes: members, holdersOf: () => holders } as unknown as SiteNodes,
    downloader: { measuredWindowBytes: MiB, wantsDifferences: false },
    protect: async () => undefined,
    carry: async (node, task, options) => {
      const outcome = nodes[node] ?? 0;
      called.push(node);
      if (outcome instanceof CopysetError) throw outcome;
      await clock.sleep(outcome, options);
      const plainBytes = task.blocks.length * 8 * MiB;
      return { plainBytes, rebuiltBytes: 0, savedBytes: 0, windowBytes: MiB, wantsDifferences: false };
    },
  });
  return async (dealt: typeof blocks) => {
    const beganMs = time.nowMs;
    const dealing = pool.deal({ ...delivery, isBackground: true, blocks: dealt }, () => undefined, {});
    const ending = dealing.catch((error: CopysetError) => error.code);
    const code = await time.run(ending, time.nowMs + 10 * hourMs, 'the tasks');
    return { called: called.splice(0).join(''), tookMs: time.nowMs - beganMs, code };
  };
}

test('blocks go to the nodes that will hold them', async () => {
  expect((await deal({ a: 1, b: 1, c: 1 }, ['b', 'c'])).called).toBe('bc');
});

test('the task of a slow node goes to another one, but a slow link moves none', async () => {
  const withSlowNode = await deal({ a: 1_000, b: hourMs, c: 1_000 });
  expect([withSlowNode.called, withSlowNode.tookMs < 30_000]).toEqual(['abca', true]);
  expect((await deal({ a: hourMs, b: 2 * hourMs, c: hourMs })).called).toBe('abc');
});

test('a failed task goes to another node, unless the source lacks a block or the site is full', async () => {
  const inThisSite = new CopysetError('block.unavailable', 'its disks are gone');
  expect(await deal({ a: 1, b: inThisSite, c: 1 })).toMatchObject({ called: 'abca', code: undefined });
  const full = new CopysetError('disk.full', 'there is no space');
  expect(await deal({ a: 1, b: full, c: 1 })).toMatchObject({ called: 'abc', code: 'disk.full' });
  const inSource = new CopysetError('block.unavailable', 'it is lost', { details: { isInSource: true } });
  expect(await deal({ a: 1, b: inSource, c: 1 })).toMatchObject({ called: 'abc', code: 'block.unavailable' });
});

test('a lone task is judged by earlier ones, which costs one attempt if the link has become slow', async () => {
  const nodes = { a: 1_000, b: hourMs, c: 1_000 };
  const dealMore = poolOf(nodes);
  const dealOne = async () => (await dealMore(blocks.slice(0, 1))).called;
  expect([await dealOne(), await dealOne()]).toEqual(['a', 'bc']);
  Object.assign(nodes, { a: hourMs, c: hourMs });
  expect(await dealOne()).toHaveLength(2);
});
