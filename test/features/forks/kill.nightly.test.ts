/** Forks many objects in a real server, which is killed once, while a client overwrites them in order. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { paginateListObjectsV2, S3 } from '@aws-sdk/client-s3';
import { expect, onTestFinished, test } from 'vitest';
import { mapBounded } from '../../../src/base/async/promises.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { S3Client } from '../../support/client.ts';
import { copyset, type DevProcess, startDev } from '../../support/dev-process.ts';
import { sized } from '../../support/size.ts';

const count = sized({ sample: 4_000, full: 20_000 });
const numbers = Array.from({ length: count }, (_, at) => at);
const keyOf = (number: number) => `train/${String(number).padStart(5, '0')}`;
const textOf = (number: number, round: number) => `${round} is the round of ${number}`;
const patiently = { timeout: 120_000, interval: 500 };

/** Every third object is encrypted. */
function write(client: S3Client, number: number, round: number) {
  const headers = number % 3 === 0 ? [['x-amz-server-side-encryption', 'AES256'] as const] : [];
  return client.ask({
    method: 'PUT',
    target: `/data/${keyOf(number)}`,
    headers,
    body: Buffer.from(textOf(number, round)),
  });
}

async function blocksIn(dev: DevProcess): Promise<number> {
  return (await dev.status()).volumes.reduce((sum, { blocks }) => sum + blocks, 0);
}

test('the fork is one point of the sequence, and outlives its source', { timeout: 1_200_000 }, async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-fork-'));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  const dir = join(folder, 'data');
  const start = () => startDev(dir, '--volumes', '1', '--collect-period', '3s', '--keep-deleted', '0ms');
  const fork = (name: string) => copyset('bucket', 'fork', 's3://data/train/', name, '--read-only', '--dir', dir);
  // The writer begins in the middle, so that it changes objects both before and after the job has copied them.
  const numberAt = (position: number) => (position + count / 2) % count;
  let written = 0;
  const overwriteDuring = async <T>(client: S3Client, work: Promise<T>) => {
    let isOver = false;
    void work.finally(() => (isOver = true));
    while (!isOver) {
      const answer = await write(client, numberAt(written), 1 + Math.floor(written / count)).catch(() => undefined);
      if (answer?.status === 200) written += 1;
    }
    return await work;
  };
  {
    await using dev = await start();
    using client = new S3Client(dev.ready);
    await client.createBucket('data');
    await mapBounded(numbers, 16, (number) => write(client, number, 0));
    const killWhenBegun = async () => {
      const copied = async () =>
        (await connectAdmin(dir).listBuckets({ prefix: 'frozen', countAtMost: 1 }))[0]?.objects;
      await expect.poll(copied, { ...patiently, interval: 1 }).toBeGreaterThan(0);
      await dev.end('SIGKILL');
    };
    const [interrupted] = await overwriteDuring(client, Promise.all([fork('frozen'), killWhenBegun()]));
    expect(interrupted.code).not.toBe(0);
  }

  await using dev = await start();
  using client = new S3Client(dev.ready);
  await expect(client.list('frozen')).rejects.toThrow('being filled');
  await expect(client.get('frozen', keyOf(0))).rejects.toThrow('being filled');
  const writtenBefore = written;
  expect(await overwriteDuring(client, fork('frozen'))).toMatchObject({ code: 0 });

  expect(await copyset('rm', '-r', 's3://data/', '--yes', '--dir', dir)).toMatchObject({ code: 0 });
  await expect.poll(() => blocksIn(dev), patiently).toBe(count);
  expect(await fork('empty')).toMatchObject({ err: expect.stringContaining('nothing to fork') });
  await copyset('bucket', 'fork', 's3://frozen', 'second', '--dir', dir);
  expect(await blocksIn(dev)).toBe(count);

  const s3 = new S3({
    endpoint: dev.ready.endpoint,
    region: 'us-east-1',
    credentials: dev.ready,
    forcePathStyle: true,
  });
  onTestFinished(() => s3.destroy());
  const pages = await Array.fromAsync(paginateListObjectsV2({ client: s3 }, { Bucket: 'frozen' }));
  expect(pages.flatMap(({ Contents = [] }) => Contents.map(({ Key }) => Key))).toEqual(numbers.map(keyOf));
  const texts = await mapBounded(numbers, 16, async (number) => {
    const { Body, ServerSideEncryption } = await s3.getObject({ Bucket: 'frozen', Key: keyOf(number) });
    expect(ServerSideEncryption).toBe(number % 3 === 0 ? 'AES256' : undefined);
    return (await Body?.transformToString()) ?? '';
  });
  const point = texts.reduce((sum, text) => sum + Number.parseInt(text, 10), 0);
  const roundAt = (number: number) => Math.ceil((point - numberAt(number)) / count);
  expect(texts).toEqual(numbers.map((number) => textOf(number, roundAt(number))));
  expect(point).toBeGreaterThan(writtenBefore);
  expect(point).toBeLessThanOrEqual(written);
});
