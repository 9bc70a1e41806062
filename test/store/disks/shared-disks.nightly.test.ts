import { expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { startOnDisks, whyNoPrivateDisks } from '../../support/private-disks.ts';

const waiting = { timeout: 60_000, interval: 200 };

test.skipIf(whyNoPrivateDisks)(
  'six directories on two file systems are two disks for codes, copies and journals',
  async () => {
    await using stack = new AsyncDisposableStack();
    const volumes = ['d0/a', 'd0/b', 'd0/c', 'd1/d', 'd1/e', 'd1/f'];
    const { folder, directory, client, run, status } = await startOnDisks(stack, { sizes: [200, 200, 200], volumes });
    const diskOf = (path = '') => path.split('/').at(-2);
    const journalDisks = async () => {
      const { catalog, volumes: all } = await status();
      return catalog.journals.map(({ volume }) => diskOf(all.find(({ id }) => id === volume)?.path) ?? '').sort();
    };
    const coded = connectAdmin(directory).createBucket({ bucket: 'coded', erasure: '4+2' });
    await expect(coded).rejects.toThrow('needs 6 disks, but this store has 2');
    expect(await status()).toMatchObject({ copies: 2 });
    await expect.poll(journalDisks, waiting).toEqual(['d0', 'd1']);

    expect(await run(`volume add ${folder}/d2/g`)).toMatchObject({ code: 0 });
    await expect.poll(journalDisks, waiting).toEqual(['d0', 'd1', 'd2']);
    await expect.poll(async () => (await status()).classes, waiting).toMatchObject([{ copies: 3 }]);
    for (let at = 0; at < 20; at++) await client.put('models', `${at}`, Buffer.alloc(50_000, `${at}.`));
    const blocksByDisk = async () =>
      [...Map.groupBy((await status()).volumes, ({ path }) => diskOf(path)).values()].map((sharing) =>
        sharing.reduce((sum, { blocks }) => sum + blocks, 0),
      );
    await expect.poll(blocksByDisk, waiting).toEqual([20, 20, 20]);

    const { out, err } = await run(`volume replace ${folder}/d2/g ${folder}/d0/h`);
    expect((out + err).replaceAll(/\s+/g, ' ')).toContain('would survive the loss of 1 disk instead of 2');
  },
);

test.skipIf(whyNoPrivateDisks)(
  'a trial on one disk accepts coded writes, and promises nothing about disks',
  async () => {
    await using stack = new AsyncDisposableStack();
    const volumes = 'abcdef'.split('').map((name) => `d0/${name}`);
    const { folder, directory, client, run } = await startOnDisks(stack, { sizes: [400, 400], volumes });
    await connectAdmin(directory).createBucket({ bucket: 'coded', erasure: '4+2' });
    await client.put('coded', 'key', Buffer.alloc(500_000, 'x'));
    const printed = async () => JSON.stringify(await run('status'));
    await expect.poll(printed, waiting).toMatch(/all volumes share one disk.*Any 2 volumes may fail.*trial/);
    expect(await printed()).not.toMatch(/disks? may fail/);

    expect((await run(`volume add ${folder}/d1/g`)).err).toContain('would fail until you add 3 more disks');
    expect(await run(`volume add ${folder}/d1/g --force`)).toMatchObject({ code: 0 });
    await expect.poll(printed, waiting).toContain('needs 6 disks, but has 2');
    expect(await run('volume drain g --force')).toMatchObject({ code: 0 });
    await expect.poll(printed, waiting).toContain('Any 2 volumes may fail');
    await client.put('coded', 'again', Buffer.alloc(500_000, 'y'));
  },
);
