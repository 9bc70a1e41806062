/** A machine gets new disks or is cloned, and an operator's command outlasts interruptions. */
import { cp, mkdir, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { startEtcd } from '../../../tools/engines/etcd.ts';
import { followAdvice, remedyByHand } from '../../support/advice.ts';
import { runWithText } from '../../support/run-command.ts';
import { TcpProxy } from '../../support/tcp-proxy.ts';
import { commandOn, fill, untilSettled, waiting, withEtcd } from './operated-site.ts';
import { type ServedNode, ServedSite } from './served-site.ts';

const twoDisks = { args: ['--volumes', '2'] };

describe('a machine', () => {
  const catalog = withEtcd();

  test('that has new disks is repaired with `node replace` or `volume replace`', async () => {
    await using site = await ServedSite.create(catalog('new-disks'));
    const start = (name: string) => site.start(name, twoDisks);
    const [a, b, c] = await Promise.all([start('a'), start('b'), start('c')]);
    const expectObjects = await fill(a);
    await untilSettled(a);
    const withNewDisks = async (node: ServedNode) => {
      await node.stop();
      const volumes = join(node.directory, 'volumes');
      for (const name of await readdir(volumes)) await rm(join(volumes, name), { recursive: true });
      return start(node.name);
    };

    const newB = await withNewDisks(b);
    await followAdvice('volume.offline', a.directory, { choose: 'node replace b' });
    await untilSettled(a, { problems: [], volumes: { length: 6 } });

    const newC = await withNewDisks(c);
    for (const { id } of (await newC.status()).volumes.filter(({ node }) => node === 'c'))
      expect(await commandOn(newC, 'volume', 'replace', id)).toMatchObject({ code: 0 });
    await untilSettled(a, { problems: [], volumes: { length: 6 } });
    await Promise.all([a.stop('SIGKILL'), newC.stop('SIGKILL')]);
    await expectObjects(newB);
  });

  test('that has a broken disk need not give it up before `volume retire` ends on another node', async () => {
    await using site = await ServedSite.create(catalog('retired'));
    const start = (name: string) => site.start(name, { args: [...twoDisks.args, '--lost-after', '1d'] });
    const [a, b] = await Promise.all([start('a'), start('b'), start('c')]);
    const expectObjects = await fill(a);
    await untilSettled(a, { volumes: { length: 6 } });
    await rm(join(b.directory, 'volumes', 'v1'), { recursive: true });
    const findGone = async () => (await a.status()).volumes.find(({ state }) => state === 'gone')?.id ?? '';
    await expect.poll(findGone, waiting).not.toBe('');
    const broken = await findGone();

    expect(await commandOn(a, 'volume', 'retire', broken)).toMatchObject({ code: 0 });
    expect(await commandOn(a, 'volume', 'forget', broken, '--yes')).toMatchObject({ code: 0 });
    await untilSettled(a, { problems: [], volumes: { length: 5 } });
    await expectObjects(b);
  });

  /** Node b has an empty disk, and repairs so slowly that a replacement keeps running. */
  async function withSwappedDisk(site: ServedSite) {
    const diskOf = (name: string) => join(site.folder, `disk-${name}`);
    const start = (name: string, ...args: string[]) => site.start(name, { args: ['--volumes', diskOf(name), ...args] });
    const [a, b, c] = await Promise.all([start('a'), start('b'), start('c')]);
    await untilSettled(a, { volumes: { length: 3 } });
    const expectObjects = await fill(a);
    await untilSettled(a);
    const swapDisk = async () => {
      await rm(diskOf('b'), { recursive: true });
      await mkdir(diskOf('b'));
    };
    const losses = async () => (await c.status()).issues.filter(({ code }) => code === 'volume.lost');
    await b.stop();
    await swapDisk();
    return { a, slow: await start('b', '--repair-rate', '1KiB'), start, swapDisk, losses, expectObjects };
  }
  const running = [{ message: expect.stringContaining('still running'), commands: [] }];

  test('is not told to get another disk during `node replace`, or after its interruption', async () => {
    await using site = await ServedSite.create(catalog('unfinished'));
    const { a, slow, start, losses, expectObjects } = await withSwappedDisk(site);
    const replacing = commandOn(slow, 'node', 'replace', 'b', '--force');
    await expect.poll(losses, waiting).toMatchObject(running);
    await slow.stop();
    await replacing;
    await expect.poll(losses, waiting).toMatchObject([{ message: expect.stringContaining('To finish') }]);
    const b = await start('b');
    await followAdvice('volume.lost', b.directory);
    await untilSettled(a, { problems: [], volumes: { length: 3 } });
    await expectObjects(b);
  });

  test('can have its new disk swapped again during `node replace`', async () => {
    await using site = await ServedSite.create(catalog('swapped-twice'));
    const { a, slow, start, swapDisk, losses, expectObjects } = await withSwappedDisk(site);
    const first = commandOn(a, 'node', 'replace', 'b', '--force');
    await expect.poll(losses, waiting).toMatchObject(running);
    await slow.stop();
    await swapDisk();
    const b = await start('b');
    await expect.poll(async () => (await a.status()).problems.join(), waiting).toContain('If node b has new disks');
    expect(await commandOn(a, 'node', 'replace', 'b', '--force')).toMatchObject({ code: 0 });
    await first;
    await untilSettled(a, { problems: [], volumes: { length: 3 } });
    await expectObjects(b);
  });

  test('is replaced although another one has new disks too, but not while its disk is unmounted', async () => {
    await using site = await ServedSite.create(catalog('two-machines'));
    const diskOf = (name: string) => join(site.folder, `disk-${name}`);
    const start = (name: string) => site.start(name, { args: ['--volumes', diskOf(name), '--lost-after', '1h'] });
    const [a, b, c] = await Promise.all([start('a'), start('b'), start('c')]);
    await untilSettled(a, { volumes: { length: 3 } });
    const expectObjects = await fill(a);
    await untilSettled(a);
    const emptyDisk = async (node: ServedNode) => {
      await node.stop();
      await rm(diskOf(node.name), { recursive: true });
      await mkdir(diskOf(node.name));
      return start(node.name);
    };
    const [newB] = await Promise.all([emptyDisk(b), emptyDisk(c)]);

    // The empty directories are on the disk of the data directories, like mount points after a failed mount.
    const { id = '' } = (await newB.status()).volumes.find(({ node }) => node === 'b') ?? {};
    expect(JSON.stringify(await commandOn(a, 'node', 'replace', 'b'))).toContain('probably not mounted');
    expect(JSON.stringify(await commandOn(newB, 'volume', 'replace', id))).toContain('Is its disk mounted?');
    expect(JSON.stringify(await commandOn(newB, 'volume', 'add', diskOf('b')))).toContain('Is its disk mounted?');
    expect(await readdir(diskOf('b'))).toEqual([]);

    for (const node of ['b', 'c'])
      expect(await commandOn(a, 'node', 'replace', node, '--force')).toMatchObject({ code: 0 });
    await untilSettled(a, { problems: [], volumes: { length: 3 } });
    await a.stop('SIGKILL');
    await expectObjects(newB);
  });

  test('that was cloned is named', async () => {
    await using site = await ServedSite.create(catalog('clone'));
    const first = await site.start('a', twoDisks);
    await first.stop();
    await cp(first.directory, join(site.folder, 'b'), { recursive: true });
    const a = await site.start('a', twoDisks);
    const clone = await site.start('b', twoDisks);
    const found = await remedyByHand('node.cloned', a.directory, async () => {
      await clone.stop();
      await rm(clone.directory, { recursive: true });
      await site.start('b', twoDisks);
    });
    expect(found).toMatchObject({ about: { node: 'b' }, message: expect.stringContaining('of node a') });
    await untilSettled(a, { problems: [], volumes: { length: 4 } });
  });

  test('with the name of a running node waits, and says why', async () => {
    await using site = await ServedSite.create(catalog('one-name'));
    await using elsewhere = await ServedSite.create(catalog('one-name'));
    const a = await site.start('a', twoDisks);
    const second = await elsewhere.launch('a', twoDisks);
    await expect.poll(() => second.err, waiting).toContain('Another process is running as node a');
    expect((await a.status()).nodes).toMatchObject([{ state: 'up', endpoint: a.endpoint }]);
  });

  test('is drained although the connections to the node and to the catalog break', async () => {
    await using stack = new AsyncDisposableStack();
    const etcd = stack.adopt(await startEtcd(), (running) => running.stop());
    const site = stack.use(await ServedSite.create(`etcd://${etcd.endpoint}/copyset`));
    const args = ['--volumes', '1', '--replicas', '1', '--repair-rate', '500KiB', '--admin-listen', '127.0.0.1:0'];
    const [a, b] = await Promise.all([site.start('a', { args }), site.start('b', { args })]);
    await untilSettled(a, { volumes: { length: 2 } });
    const expectObjects = await fill(a);
    const proxy = stack.adopt(await TcpProxy.start(Number(new URL(a.admin).port)), (each) => each.close());
    const key = { AWS_ACCESS_KEY_ID: site.key.accessKeyId, AWS_SECRET_ACCESS_KEY: site.key.secretAccessKey };
    const draining = runWithText(['node', 'drain', 'b', '--admin-url', `http://127.0.0.1:${proxy.address.port}`], key);
    const disksOfB = async () => (await a.status()).nodes?.[1]?.disks;
    await expect.poll(disksOfB, { ...waiting, interval: 20 }).toBe('draining');
    proxy.cut();
    await etcd.restart();
    const { code, out, err } = await draining;
    expect(out + err).toContain('Node b is empty');
    expect(code).toBe(0);
    await b.stop();
    await expectObjects(a);
  });
});
