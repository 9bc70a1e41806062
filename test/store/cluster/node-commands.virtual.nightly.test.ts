/** An operator adds, drains, replaces and forgets nodes. */
import { rm } from 'node:fs/promises';
import { describe, expect, test } from 'vitest';
import { partitionCount } from '../../../src/contracts/storage/block-name.ts';
import { type ClassLayout, copysetOfPartition } from '../../../src/store/layout/layout.ts';
import { runCommand } from '../../support/run-command.ts';
import { commandOn, fill, layoutAt, untilSettled, waiting, withEtcd } from './operated-site.ts';
import { type ServedNode, ServedSite } from './served-site.ts';

const twoDisks = { args: ['--volumes', '2'] };
type Three = [ServedNode, ServedNode, ServedNode];

function movedCopies(before: ClassLayout, after: ClassLayout): number {
  const isNew = (partition: number) =>
    copysetOfPartition(after, partition).filter((id) => !copysetOfPartition(before, partition).includes(id));
  return Array.from({ length: partitionCount }, (_, partition) => isNew(partition)).flat().length;
}

describe('an operator', () => {
  const catalog = withEtcd();

  test('adds a node, drains another one, and removes it', async () => {
    await using site = await ServedSite.create(catalog('drain'));
    const [a, b, c] = (await Promise.all(['a', 'b', 'c'].map((name) => site.start(name, twoDisks)))) as Three;
    const expectObjects = await fill(a);
    await untilSettled(a);
    expect((await commandOn(a, 'node', 'drain', 'b')).text).toContain('2 nodes would be left for 3 copies');
    expect((await commandOn(a, 'node', 'replace', 'b', 'c')).text).toContain('2 nodes would be left for 3 copies');
    expect((await commandOn(a, 'node', 'drain', 'z')).text).toContain('The nodes of this site are a, b, c');

    const three = await layoutAt(catalog('drain'));
    const d = await site.start('d', { args: [...twoDisks.args, '--repair-rate', '1MiB'] });
    await untilSettled(d);
    expect(movedCopies(three, await layoutAt(catalog('drain')))).toBeLessThanOrEqual((1.1 * 3 * partitionCount) / 4);

    const both = await Promise.all([a, c].map((node) => commandOn(node, 'node', 'drain', node.name)));
    expect(
      both.filter(({ code }) => code === 0),
      'only one of two drains at once',
    ).toHaveLength(1);
    const drained = both[0]?.code === 0 ? 'a' : 'c';
    expect((await commandOn(d, 'node', 'drain', drained, '--undo')).text).toContain('stores copies again');
    await untilSettled(d);
    const { epoch } = await layoutAt(catalog('drain'));

    const blocksOnB = (await d.status()).volumes.reduce((sum, each) => sum + (each.node === 'b' ? each.blocks : 0), 0);
    const { last: estimate } = await runCommand(['node', 'drain', 'b', '--dry-run', '--dir', d.directory]);
    expect(estimate).toMatchObject({ volumes: 2, bytesPerSecond: 2 ** 20 });
    expect(estimate.blocks).toBeGreaterThan(blocksOnB / 2);
    expect(estimate.durationMs).toBeGreaterThan(0);
    expect((await layoutAt(catalog('drain'))).epoch).toBe(epoch);

    // The drain goes on although the node that was asked is killed, and another node can wait for its end.
    const interrupted = commandOn(a, 'node', 'drain', 'b');
    await expect.poll(async () => (await layoutAt(catalog('drain'))).epoch, waiting).toBeGreaterThan(epoch);
    await a.stop('SIGKILL');
    await interrupted;
    const again = await site.start('a', twoDisks);
    await expect.poll(() => c.status(), waiting).toMatchObject({ nodes: [{}, { disks: 'drained' }, {}, {}] });
    expect((await commandOn(c, 'node', 'drain', 'b')).text).toContain('Node b is empty');
    expect((await commandOn(c, 'node', 'forget', 'b')).text).toContain('Node b is running. Stop it.');

    await b.stop();
    expect(await commandOn(c, 'node', 'forget', 'b')).toMatchObject({ code: 0 });
    await untilSettled(d, { problems: [], nodes: [{ name: 'a' }, { name: 'c' }, { name: 'd' }] });
    await Promise.all([again.stop('SIGKILL'), c.stop('SIGKILL')]);
    await expectObjects(d);
  });

  test('replaces a dead node, and one that was installed again, but never gives up the last copies', async () => {
    await using site = await ServedSite.create(catalog('replace'));
    const [a, b, c] = (await Promise.all(['a', 'b', 'c'].map((name) => site.start(name, twoDisks)))) as Three;
    const expectObjects = await fill(a);
    await commandOn(a, 'bucket', 'create', 'scratch', '--copies', '1');
    await untilSettled(a);
    await c.stop();
    expect((await commandOn(a, 'node', 'replace', 'c', 'd')).text).toContain('There is no node d');
    const d = await site.start('d', twoDisks);
    const refused = await commandOn(d, 'node', 'replace', 'c', 'd');
    expect(refused.text).toContain('may have the last copy of some data, because some buckets have only one copy');
    expect(await commandOn(a, 'bucket', 'rm', 'scratch')).toMatchObject({ code: 0 });
    expect((await commandOn(d, 'node', 'replace', 'c', 'd')).text).toContain('Node c was replaced');
    await untilSettled(d, { problems: [], nodes: [{ name: 'a' }, { name: 'b' }, { name: 'd' }] });

    await b.stop();
    await rm(b.directory, { recursive: true });
    const newB = await site.start('b', twoDisks);
    expect((await commandOn(newB, 'node', 'replace', 'b')).text).toContain('Node b was replaced');
    await untilSettled(newB, { problems: [], volumes: { length: 6 } });
    await Promise.all([a.stop('SIGKILL'), d.stop('SIGKILL')]);
    await expectObjects(newB);
  });
});
