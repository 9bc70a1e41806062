/** The number of copies follows the disks, unless somebody has chosen it. */
import { randomBytes } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { followAdvice, untilReported } from '../../support/advice.ts';
import { S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { runHere } from '../../support/run-command.ts';
import { mountDisk } from '../../virtual/files/disk.ts';
import { StoredObjects } from './stored-objects.ts';

const waiting = { timeout: 120_000, interval: 1_000 };

function machineWithFourDisks(name: string, addedMebibytes = 1000) {
  const directory = `/mnt/${name}/store`;
  const volume = (number: number) => `/mnt/${name}/disk${number}/copyset`;
  for (const number of [1, 2, 3, 4]) mountDisk(`/mnt/${name}/disk${number}`, number === 1 ? 1000 : addedMebibytes);
  const admin = () => connectAdmin(directory);
  return {
    directory,
    volume,
    start: (...args: string[]) => startDev(directory, '--volumes', volume(1), '--lost-after', '1s', ...args),
    run: async (...words: string[]) => expect(await runHere(...words, '--dir', directory)).toMatchObject({ code: 0 }),
    add: async (...numbers: number[]) => {
      for (const number of numbers) await admin().addVolume({ path: volume(number) });
    },
    copies: async () => Object.fromEntries((await admin().listBuckets({})).map(({ name, copies }) => [name, copies])),
  };
}

test('a store that starts with one disk and gets three more survives the loss of the first', async () => {
  const { volume, start, run, add, copies } = machineWithFourDisks('growing');
  await using dev = await start();
  const objects = new StoredObjects();
  await objects.write(dev, 30);
  await run('bucket', 'create', 'scratch', '--copies', '1');
  await run('bucket', 'create', 'kept');
  await run('bucket', 'placement', 'kept', '--copies', '1');
  expect((await dev.status()).safety).toBe('exposed');

  await add(2, 3, 4);
  await run('bucket', 'create', 'later');
  expect(await copies()).toMatchObject({ later: 3 });
  await expect.poll(copies, waiting).toEqual({ models: 3, later: 3, scratch: 1, kept: 1 });
  for (const bucket of ['scratch', 'kept']) await run('bucket', 'rm', bucket, '--yes');
  await expect.poll(() => dev.status(), waiting).toMatchObject({ safety: 'safe', copies: 3, classes: [{ copies: 3 }] });

  await rm(volume(1), { recursive: true });
  await dev.end();
  await using again = await start();
  await objects.verify(again);
});

test('a failure never lowers the number, but an operator who drains a disk does', async () => {
  const { directory, volume, start, run, add } = machineWithFourDisks('shrinking');
  await using dev = await start();
  await add(2, 3);
  await expect.poll(async () => (await dev.status()).catalog.journals, waiting).toHaveLength(3);
  await rm(volume(3), { recursive: true });
  await untilReported('volume.lost', directory);
  expect(await dev.status()).toMatchObject({ copies: 3 });
  await run('volume', 'replace', volume(3), volume(4));
  await run('volume', 'drain', volume(4), '--force');
  expect(await dev.status()).toMatchObject({ copies: 2, problems: [] });
  await new StoredObjects().write(dev, 1);
});

test('a number from the first start stays until the option is raised', async () => {
  const { directory, start, run, add, copies } = machineWithFourDisks('chosen');
  const first = await start('--replicas', '1');
  await first.end();
  await expect(start('--replicas', '3')).rejects.toThrow('3 copies need at least 3 failure domains');
  const second = await start();
  await run('bucket', 'create', 'early');
  await add(2, 3);
  await sleep(30_000);
  expect(await copies()).toEqual({ early: 1 });
  expect((await second.status()).issues.map(({ code }) => code)).not.toContain('bucket.few_copies');
  await second.end();

  await using _ = await start('--replicas', '3');
  await run('bucket', 'create', 'later');
  await followAdvice('bucket.few_copies', directory, { choose: '--copies 1' });
  expect(await copies()).toEqual({ early: 1, later: 3 });
});

test('a raised number does not prevent a start after the loss of a disk', async () => {
  const { directory, volume, start, add } = machineWithFourDisks('raised');
  const first = await start();
  await add(2, 3);
  await first.end();
  const second = await start('--replicas', '3');
  await expect.poll(async () => (await second.status()).catalog.journals, waiting).toHaveLength(3);
  await rm(volume(3), { recursive: true });
  await untilReported('volume.lost', directory);
  await second.end();
  await using again = await start('--replicas', '3');
  await new StoredObjects().write(again, 1);
});

test('a bucket that would fill more than half of the disks waits for the operator', async () => {
  const { directory, start, run, add, copies } = machineWithFourDisks('crowded', 200);
  await using dev = await start();
  using client = new S3Client(dev.ready);
  for (const bucket of ['large', 'small']) await run('bucket', 'create', bucket);
  await client.put('small', 'key', randomBytes(1000));
  for (let at = 0; at < 52; at++) await client.put('large', `${at}`, randomBytes(2 * 2 ** 20));
  await add(2, 3);
  await expect.poll(copies, waiting).toEqual({ large: 1, small: 3 });
  await sleep(30_000);
  expect(await copies()).toEqual({ large: 1, small: 3 });
  await followAdvice('bucket.few_copies', directory, { choose: '--copies 3' });
  expect(await copies()).toEqual({ large: 3, small: 3 });
});
