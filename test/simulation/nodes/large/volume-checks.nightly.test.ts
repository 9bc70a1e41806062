/** Only its owner checks a volume, and the other nodes still learn soon when it fails. */
import { expect, test } from 'vitest';
import { present } from '../../../../src/base/assert.ts';
import { raceAbort } from '../../../../src/base/async/abort.ts';
import { CopysetError } from '../../../../src/base/errors.ts';
import { isAnyVolumeNearlyFull } from '../../../../src/store/replica/nearly-full.ts';
import type { Volume } from '../../../../src/store/volume/volume.ts';
import { wrapVolume } from '../../../../src/store/volume/wrap-volume.ts';
import type { Node } from '../site/node.ts';
import { disksPerNode, LargeSite } from './large-site.ts';
import { Writers } from './writers.ts';

const slow = { timeout: 600_000 };
/** A node waits a second for its next check and two for the answer. Its report takes another second to arrive. */
const noticeMs = 4_000;

const hangs: Volume['check'] = ({ signal } = {}) => raceAbort(new Promise(() => undefined), signal);

async function inIdleSite(nodes: number, history: (site: LargeSite, owner: Node, others: Node[]) => Promise<void>) {
  const site = new LargeSite({ nodes });
  await site.run(async () => {
    await site.installInRacks();
    await site.bootAll();
    await site.world.clock.sleep(7_000);
    const [owner, ...others] = site.nodes.toReversed();
    await history(site, present(owner, 'a node'), others);
  });
}

/** Gives the node's first disk a fault, and returns its id and a function that ends the fault. */
function breakDisk({ storage, directory }: Node, fault: Parameters<typeof wrapVolume>[1]) {
  const registered = present(storage.registry.get(present(directory.held[0], 'a disk')), 'its entry');
  const volume = present(registered.volume, 'an open volume');
  registered.volume = wrapVolume(volume, fault);
  return { id: volume.id, mend: () => void Object.assign(registered, { volume }) };
}

async function countVolumeCalls(site: LargeSite, forMs: number): Promise<number> {
  const { rows } = await site.measure(() => site.world.clock.sleep(forMs));
  return rows.filter(({ kind }) => kind.startsWith('volume.')).reduce((sum, { calls }) => sum + calls, 0);
}

function until(site: LargeSite, nodes: readonly Node[], isDone: (node: Node) => boolean, maxMs: number) {
  return site.world.until(() => nodes.find((node) => !isDone(node))?.name, maxMs);
}

test.each([4, 10])('none of %i idle nodes calls or exports the volumes of another', slow, (nodes) =>
  inIdleSite(nodes, async (site) => {
    expect(await countVolumeCalls(site, 6_000)).toBe(0);
    for (const { metrics, directory } of site.nodes)
      expect(new Set(metrics.print().match(/(?<=volume=")\w+/g))).toEqual(new Set(directory.held));
  }),
);

test('all nodes notice that a disk hangs although its node answers, and that it returns', slow, () =>
  inIdleSite(4, async (site, owner, others) => {
    const { id, mend } = breakDisk(owner, { check: hangs });
    await until(site, others, ({ storage }) => storage.registry.isOffline(id), noticeMs + 500);
    expect(others.map(({ storage }) => storage.registry.answering().length)).toEqual([15, 15, 15]);
    mend();
    await until(site, others, ({ storage }) => storage.registry.isAvailable(id), noticeMs);
    await site.world.clock.sleep(noticeMs);
    expect(await countVolumeCalls(site, 2_000)).toBe(0);
  }),
);

test('all nodes check the disks of a node that reports nothing', slow, () =>
  inIdleSite(4, async (site, owner, others) => {
    await owner.background.stop();
    await site.world.clock.sleep(6_000);
    expect(await countVolumeCalls(site, 2_000)).toBeGreaterThanOrEqual(others.length * disksPerNode);
    const { id } = breakDisk(owner, { check: hangs });
    await until(site, others, ({ storage }) => storage.registry.isOffline(id), noticeMs);
  }),
);

test('a node that cannot reach the owner does not believe its heartbeat', slow, () =>
  inIdleSite(4, async (site, owner, [cutOff, ...others]) => {
    const { name, storage } = present(cutOff, 'a node');
    using _ = site.world.network.apply(({ caller, callee }) =>
      caller === name && callee === owner.name ? {} : undefined,
    );
    const findOnline = () => owner.directory.held.find((id) => !storage.registry.isOffline(id));
    await site.world.until(findOnline, noticeMs);
    expect(others.map((other) => other.storage.registry.answering().length)).toEqual([16, 16]);
  }),
);

test('after a failed call, a node checks that volume until it answers', slow, () =>
  inIdleSite(4, async (site, owner, [writer]) => {
    const { name, storage } = present(writer, 'a node');
    const writers = new Writers(site);
    await writers.createBucket();
    let failures = 0;
    const put = () => Promise.reject(new CopysetError('disk.io', `failure ${++failures}`));
    const { id, mend } = breakDisk(owner, { put });
    const lost = site.world.network.apply(({ caller, kind }) =>
      caller === name && kind === 'volume.check' ? {} : undefined,
    );
    while (failures === 0)
      await writers.put(
        present(
          site.machines.find((each) => each.name === name),
          'its machine',
        ),
      );
    mend();
    await site.world.until(() => (storage.registry.isOffline(id) ? undefined : 'it is online'), noticeMs);
    expect(storage.registry.answering()).toHaveLength(15);
    lost[Symbol.dispose]();
    await site.world.until(() => (storage.registry.isOffline(id) ? 'it is offline' : undefined), noticeMs);
  }),
);

test('the collector learns that a disk of another node is nearly full', slow, () =>
  inIdleSite(4, async (site, owner, [other]) => {
    const isSpaceNeeded = () => isAnyVolumeNearlyFull(present(other, 'a node').storage.repair, {});
    expect(await isSpaceNeeded()).toBe(false);
    breakDisk(owner, { usage: async () => ({ blocks: 1, liveBytes: 1, usedBytes: 1, freeBytes: 0 }) });
    await site.world.until(async () => ((await isSpaceNeeded()) ? undefined : 'there seems to be space'), 7_000);
  }),
);
