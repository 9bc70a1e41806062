/** Which processes may join a site, and how a store on one machine becomes a site. */

import { randomBytes } from 'node:crypto';
import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { openCatalogAt } from '../../../src/store/startup/catalog/catalog-url.ts';
import { S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { runHere } from '../../support/run-command.ts';
import { whole } from '../../support/whole.ts';
import { withEtcd } from './operated-site.ts';
import { type ServedNode, ServedSite } from './served-site.ts';

const waiting = { timeout: 60_000, interval: 250 };
const oneDisk = { args: ['--volumes', '1'] };

describe('a site', () => {
  const catalog = withEtcd();

  const untilSafe = (node: ServedNode) =>
    expect
      .poll(() => node.status(), waiting)
      .toMatchObject({ safety: whole, problems: [], jobs: [], survives: { nodesForReads: 2, nodesForWrites: 1 } });

  test('grows out of a store on one machine, which can then fail', async () => {
    await using site = await ServedSite.create(catalog('growth'));
    const directory = join(site.folder, 'old');
    const bodies = Array.from({ length: 30 }, () => randomBytes(100_000));
    {
      await using single = await startDev(directory);
      using client = new S3Client(single.ready);
      await client.createBucket('models');
      for (const [at, body] of bodies.entries()) await client.put('models', `part-${at}`, body);
    }
    expect(await runHere('catalog', 'migrate', catalog('growth'), '--dir', directory)).toMatchObject({ code: 0 });
    site.key = JSON.parse(await readFile(join(directory, 'root-key.json'), 'utf8'));

    const old = await site.start('old');
    expect((await old.status()).survives).toMatchObject({ nodesForReads: 0, nodesForWrites: 0, volumes: 2 });
    const [second, third] = await Promise.all([site.start('second'), site.start('third')]);
    await untilSafe(second);
    const running = await runHere(
      'catalog',
      'migrate',
      'sqlite',
      '--catalog',
      catalog('growth'),
      '--dir',
      third.directory,
    );
    expect(running.code).not.toBe(0);

    await Promise.all([old.stop('SIGKILL'), second.stop('SIGKILL')]);
    for (const [at, body] of bodies.entries())
      expect((await third.client.get('models', `part-${at}`))?.body.equals(body)).toBe(true);
    await third.stop();
    const empty = await site.launch('old', { catalog: catalog('empty') });
    expect(await empty.ended).not.toBe(0);
    expect(empty.err).toContain('has a store, but the catalog');
  });

  test('works with the old root key until all nodes stop, and takes back a node that lost its directory', async () => {
    await using site = await ServedSite.create(catalog('keys'));
    const disk = (name: string) => ({ args: ['--volumes', join(site.folder, `disk-${name}`)] });
    const names = ['a', 'b', 'c'];
    const nodes = await Promise.all(names.map((name) => site.start(name, disk(name))));
    const [a, b, c] = nodes as [ServedNode, ServedNode, ServedNode];
    await a.client.createBucket('models');
    const secret = 'the-next-secret';
    await writeFile(join(site.folder, 'next'), secret);
    const replacing = [
      'key',
      'replace-root',
      '--root-secret-key-file',
      join(site.folder, 'next'),
      '--dir',
      a.directory,
    ];
    expect(await runHere(...replacing)).toMatchObject({ code: 0 });

    await a.stop();
    const restarted = await site.start('a', disk('a'));
    await b.stop();
    await rm(b.directory, { recursive: true });
    const unchanged = await site.start('b', disk('b'));
    await c.stop();
    await restarted.client.put('models', 'weights', randomBytes(100_000));
    await Promise.all([restarted.stop(), unchanged.stop()]);
    const again = await Promise.all(names.map((name) => site.start(name, { ...disk(name), secret })));
    const [first] = again as [ServedNode];
    await untilSafe(first);
    expect((await first.status()).volumes.map(({ name }) => name).toSorted()).toEqual([
      'a/disk-a',
      'b/disk-b',
      'c/disk-c',
    ]);

    const outdated = await site.launch('d', { args: ['--volumes', '0'] });
    expect(await outdated.ended).not.toBe(0);
    expect(outdated.err).toContain('runs with another root key');
  });

  test('gives nothing to a node that runs on a copy of its catalog', async () => {
    await using site = await ServedSite.create(catalog('original'));
    const [first, second] = await Promise.all([site.start('first', oneDisk), site.start('second', oneDisk)]);
    await first.client.createBucket('models');
    const [original, copy] = await Promise.all([openCatalogAt(catalog('original')), openCatalogAt(catalog('copy'))]);
    const { entries } = await original.range({ from: Uint8Array.of(0), to: Uint8Array.of(255), limit: 100 });
    for (const { key, value } of entries) await copy.commit({ put: [{ key, value }] });
    await Promise.all([original.close(), copy.close()]);
    const body = randomBytes(100_000);
    await first.client.put('models', 'newer', body);

    const args = ['--volumes', '0', '--collect-period', '100ms', '--keep-deleted', '0s'];
    const intruder = await site.start('intruder', { catalog: catalog('copy'), args });
    await expect.poll(() => intruder.program.err, waiting).toContain('does not count this process as a member');
    expect((await second.client.get('models', 'newer'))?.body.equals(body)).toBe(true);
    expect((await second.status()).nodes?.map(({ name }) => name)).toEqual(['first', 'second']);
  });
});
