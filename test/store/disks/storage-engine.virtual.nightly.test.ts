/** Volumes at the S3 endpoint of another store, which fails and returns. */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { expectDiagnosis, followAdvice, remedyByHand } from '../../support/advice.ts';
import { S3Client } from '../../support/client.ts';
import { copyset, startDev } from '../../support/dev-process.ts';
import { volumesIn } from '../../support/remote-volumes.ts';
import { runHere } from '../../support/run-command.ts';
import { StoredObjects } from './stored-objects.ts';
import { withFolder } from './with-folder.ts';

const waiting = { timeout: 60_000, interval: 500 };

test('volumes in one storage engine are one failure domain, and are used again after an outage', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-engine-'));
  const engine = await startDev(join(folder, 'engine'), '--volumes', '1');
  const dev = await startDev(join(folder, 'store'), '--lost-after', '1s', '--catalog-copy-period', '1s');
  const admin = connectAdmin(join(folder, 'store'));
  try {
    const urlOf = await volumesIn(engine.ready, folder);
    for (const name of ['v1', 'v2']) await admin.addVolume({ path: urlOf(name), allowUnbalanced: true });
    const place = (placement: string, copies: number) =>
      Array.fromAsync(admin.placeBucket({ bucket: 'models', placement, copies, force: true }));
    using client = new S3Client(dev.ready);
    await client.createBucket('models');
    await expect(place('s3=2', 2)).rejects.toThrow('failure domains');
    await place('s3=1', 1);
    await client.put('models', 'weights', Buffer.from('weights'));

    const states = async () => (await dev.status()).volumes.flatMap(({ kind, state }) => (kind === 's3' ? state : []));
    await engine.end('SIGKILL');
    await expect.poll(states, waiting).toEqual(['gone', 'gone']);
    await new Promise((resolve) => setTimeout(resolve, 3_000)); // a disk would be lost now
    let again = engine;
    await remedyByHand('catalog.copy_failed', join(folder, 'store'), async () => {
      again = await startDev(join(folder, 'engine'), '--listen', new URL(engine.ready.endpoint).host);
    });
    await expect.poll(states, waiting).toEqual(['active', 'active']);
    const read = async () => (await client.get('models', 'weights').catch(() => undefined))?.body.toString();
    await expect.poll(read, waiting).toBe('weights');
    await dev.end();
    await again.end();
  } finally {
    await dev.end('SIGKILL');
    await rm(folder, { recursive: true });
  }
});

test('a store with one disk and one engine keeps two copies, warns about its journal, and survives the disk', () =>
  withFolder(async (folder) => {
    await using engine = await startDev(join(folder, 'engine'), '--volumes', '1');
    const urlOf = await volumesIn(engine.ready, folder);
    const [store, disk] = [join(folder, 'store'), join(folder, 'disk')];
    await using first = await startDev(store, '--volumes', [disk, urlOf('v1'), urlOf('v2')].join());
    const { volumes, problems } = await first.status();
    expect(new Set(volumes.map(({ domain }) => String(domain))).size).toBe(2);
    expect(problems).toEqual([expect.stringContaining('The catalog has only one journal')]);
    const objects = new StoredObjects();
    await objects.write(first, 20);
    await first.end();

    await rm(disk, { recursive: true });
    const [, step] = await expectDiagnosis('journals_lost', store);
    expect(step?.command).toBe(`copyset catalog accept-loss PATH --dir ${store}`);
    const accept = ['catalog', 'accept-loss', '--yes', '--dir', store];
    expect((await copyset(...accept)).err).toContain('No disk is left for a new journal');
    expect((await copyset(...accept, join(folder, 'no/such/disk'))).err).toContain('does not exist');
    const lost = volumes.find(({ path }) => path === disk)?.id ?? '';
    const next = expect.stringContaining(`copyset volume replace ${lost} ${disk}`);
    expect(await copyset(...accept, disk)).toMatchObject({ code: 0, out: next });
    expect((await copyset(...accept, join(folder, 'other'))).err).toContain('still has a disk');
    await using second = await startDev(store);
    await objects.verify(second);
    expect(await runHere('volume', 'replace', lost, disk, '--dir', store)).toMatchObject({ code: 0, err: '' });
    await objects.write(second, 5);
    expect((await second.status()).problems).toEqual(problems);
    await second.end();
    await using third = await startDev(store);
    await objects.verify(third);
    await followAdvice('catalog.one_journal', store, { fill: { PATH: join(folder, 'second-disk') } });
  }));

test('a store says so if two of its copies are in one storage engine', () =>
  withFolder(async (folder) => {
    await using engine = await startDev(join(folder, 'engine'), '--volumes', '1');
    const urlOf = await volumesIn(engine.ready, folder);
    const volumes = [join(folder, 'disk'), urlOf('v1'), urlOf('v2')].join();
    await using store = await startDev(join(folder, 'store'), '--volumes', volumes, '--replicas', '3');
    await new StoredObjects().write(store, 1);
    const { problems } = await store.status();
    expect(problems).toContainEqual(expect.stringContaining('3 copies need 3 failure domains, but there are 2'));
  }));

test('`lost-after` also applies to an engine that does not answer', () =>
  withFolder(async (folder) => {
    await using engine = await startDev(join(folder, 'engine'), '--volumes', '1');
    const volumes = [join(folder, 'disk'), (await volumesIn(engine.ready, folder))('v1')].join();
    await using store = await startDev(join(folder, 'store'), '--volumes', volumes, '--lost-after', '2h');
    const reason = async () => (await store.status()).volumes.find(({ kind }) => kind === 's3')?.reason ?? '';
    process.kill(engine.ready.pid, 'SIGSTOP');
    try {
      // Minutes and seconds of the two times are equal.
      await expect.poll(reason, waiting).toMatch(/^Not answering since \d\d:(\d\d:\d\d)\. .* starts at \d\d:\1\.$/);
    } finally {
      process.kill(engine.ready.pid, 'SIGCONT');
    }
  }));

test('a bucket gets no further copy in a storage engine by itself', () =>
  withFolder(async (folder) => {
    await using engine = await startDev(join(folder, 'engine'), '--volumes', '1');
    const urlOf = await volumesIn(engine.ready, folder);
    const directory = join(folder, 'store');
    await using store = await startDev(directory, '--volumes', '1');
    await new StoredObjects().write(store, 3);
    expect(await runHere('volume', 'add', urlOf('v1'), '--dir', directory)).toMatchObject({ code: 0 });
    await new Promise((resolve) => setTimeout(resolve, 60_000));
    expect((await store.status()).classes).toMatchObject([{ copies: 1 }]);
    await followAdvice('bucket.few_copies', directory);
    expect((await store.status()).classes).toMatchObject([{ copies: 2 }]);
  }));
