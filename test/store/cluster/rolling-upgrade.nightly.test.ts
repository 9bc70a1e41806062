/** The first use of a new format during a rolling upgrade. test/server/upgrade has the upgrade under load. */
import { randomBytes } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { root } from '../../../tools/process.ts';
import { unpackPrevious, whyNoUpgrade } from '../../server/upgrade/previous-release.ts';
import { commandOn, fill, untilSettled, withEtcd } from './operated-site.ts';
import { type ServedNode, ServedSite } from './served-site.ts';

const missing = whyNoUpgrade();

describe.skipIf(missing !== undefined)(`a rolling upgrade${missing ? `, skipped: ${missing}` : ''}`, () => {
  const catalog = withEtcd();

  test('allows an erasure code once all nodes are new, and then restarts each node without an error', async () => {
    await using site = await ServedSite.create(catalog('coded'));
    const old = await unpackPrevious(site.folder);
    const start = (at: number, program = root) => site.start(`node${at}`, { root: program, args: ['--volumes', '2'] });
    const nodes = await Promise.all([start(0, old), start(1, old), start(2, old)]);
    const expectObjects = await fill(nodes[0]);
    const restart = async (at: number) => {
      await untilSettled(nodes[0], { problems: [], survives: { nodesForWrites: 1 } });
      await nodes[at]?.stop();
      const other = nodes[(at + 1) % nodes.length] as ServedNode;
      await other.client.put('models', `without-${at}`, randomBytes(500_000));
      await expectObjects(other);
      nodes[at] = await start(at);
    };
    const convert = () => commandOn(nodes[0], 'bucket', 'placement', 'models', '--erasure', '3+3');
    for (const at of [0, 1]) await restart(at);
    expect((await convert()).text).toContain('node2');
    await restart(2);
    await expect.poll(convert, { timeout: 90_000, interval: 500 }).toMatchObject({ code: 0 });
    for (const at of nodes.keys()) await restart(at);
    await nodes[2].stop();
    await expect(start(2, old)).rejects.toThrow(/newer|format/);
  });
});
