/** What a site does by itself when nodes stay down. */

import { describe, expect, test } from 'vitest';
import { followAdvice, remedyByHand } from '../../support/advice.ts';
import { commandOn, fill, layoutAt, untilSettled, waiting, withEtcd } from './operated-site.ts';
import { type ServedNode, ServedSite } from './served-site.ts';

type Four = [ServedNode, ServedNode, ServedNode, ServedNode];

describe('a site', () => {
  const catalog = withEtcd();
  const problemsOf = (node: ServedNode) => async () => (await node.status()).problems.join('\n');

  test('gives up a node that stays down, unless that would make things worse', async () => {
    await using site = await ServedSite.create(catalog('lost'));
    const args = ['--volumes', '2', '--node-lost-after', '1s'];
    const [a, b, c] = (await Promise.all(['a', 'b', 'c'].map((name) => site.start(name, { args })))) as Four;
    const expectObjects = await fill(a);
    await untilSettled(a);
    expect(await commandOn(a, 'node', 'maintenance', 'on', 'c')).toMatchObject({ code: 0 });
    expect((await commandOn(a, 'node', 'maintenance', 'on', 'b')).text).toContain('Without node b, writes would fail');
    await c.stop();
    await expect.poll(problemsOf(b), waiting).toContain('The site waits for it, because it is in maintenance');
    await commandOn(b, 'node', 'maintenance', 'off');
    await expect.poll(problemsOf(b), waiting).toContain('because 2 nodes are too few for 3 copies');

    const d = await site.start('d', { args });
    await expect.poll(problemsOf(b), waiting).toContain('Node c was given up');
    await untilSettled(d, { survives: { nodesForReads: 2, nodesForWrites: 1 } });
    const { volumes } = await d.status();
    expect(volumes.filter(({ isLost }) => isLost).map(({ node }) => node)).toEqual(['c', 'c']);
    expect((await commandOn(d, 'node', 'ls')).text).toMatch(/c down 2 - \S+ \S+ lost/);

    const returned = await site.start('c', { args });
    await untilSettled(d);
    await returned.stop();
    await followAdvice('node.lost', d.directory, { timeoutMs: waiting.timeout });
    await untilSettled(d);
    await Promise.all([a.stop('SIGKILL'), b.stop('SIGKILL')]);
    await expectObjects(d);
  });

  test('reports a node that returns after an operator has retired its disks', async () => {
    await using site = await ServedSite.create(catalog('retired'));
    const start = (name: string) => site.start(name, { args: ['--volumes', '1'] });
    const [a, , , d] = (await Promise.all(['a', 'b', 'c', 'd'].map(start))) as Four;
    await untilSettled(a, { volumes: { length: 4 } });
    const { id = '' } = (await a.status()).volumes.find(({ node }) => node === 'd') ?? {};
    await d.stop();
    await expect.poll(problemsOf(a), waiting).toContain('Node d is down');
    expect(await commandOn(a, 'volume', 'retire', id)).toMatchObject({ code: 0 });

    const returned = await start('d');
    await expect.poll(problemsOf(returned), waiting).toContain('Node d is running, but all its volumes are retired.');
    await followAdvice('node.lost', returned.directory, { choose: 'volume add' });
    await untilSettled(a);

    // A volume that was retired while it worked cannot be added again.
    expect(await commandOn(a, 'volume', 'retire', id)).toMatchObject({ code: 0 });
    const { message } = await followAdvice('node.lost', a.directory, { choose: 'volume forget' });
    expect(message).not.toContain('volume add');
  });

  test('spreads copies over racks when all nodes have one, and waits for a rack that is down', async () => {
    await using site = await ServedSite.create(catalog('racks'));
    const start = (name: string, ...more: string[]) =>
      site.start(name, { args: ['--volumes', '1', '--node-lost-after', '1h', ...more] });
    const [a, b, c, d] = (await Promise.all([
      start('a', '--rack', 'r1'),
      start('b', '--rack', 'r1'),
      start('c', '--rack', 'r2'),
      start('d', '--rack', 'r2'),
    ])) as Four;
    const expectObjects = await fill(a);
    await untilSettled(a, { survives: { racksForReads: 1 } });
    const before = await layoutAt(catalog('racks'));

    await b.stop();
    await expect.poll(problemsOf(a), waiting).toMatch(/restored on the other nodes in \d+ minutes/);
    let zoned = await start('b', '--rack', 'r1', '--zone', 'east');
    await expect.poll(problemsOf(a), waiting).toMatch(/^The configured zones are not in force yet[^\n]*$/);
    expect((await layoutAt(catalog('racks'))).epoch).toBe(before.epoch);
    await remedyByHand('node.labels', a.directory, async () => {
      await zoned.stop();
      zoned = await start('b', '--rack', 'r1');
    });

    await Promise.all([a.stop('SIGKILL'), zoned.stop('SIGKILL')]);
    await expectObjects(c);
    await expect.poll(problemsOf(d), waiting).toMatch(/^Nodes a and b are down.* The site waits for each of them.*$/);
    expect((await commandOn(d, 'node', 'forget', 'a')).code).not.toBe(0);
  });
});
