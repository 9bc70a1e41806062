import { createHash, randomBytes } from 'node:crypto';
import { expect, onTestFinished, test } from 'vitest';
import { seededRandom } from '../random.ts';
import { DigestThreads } from './digest-threads.ts';

function startThreads(count: number): DigestThreads {
  const threads = new DigestThreads(count);
  onTestFinished(() => threads.close());
  return threads;
}

test('bodies that share threads get their own digests, although the caller reuses its buffer', async () => {
  const threads = startThreads(2);
  const digests = [1, 700, 70_000, 600_000, 3_000_000].map(async (pieceBytes) => {
    using stream = threads.start();
    const expected = createHash('md5');
    const piece = seededRandom(pieceBytes).bytes(pieceBytes);
    for (let round = 0; round < 5; round++) {
      expected.update(piece);
      await stream.update(piece);
      piece.fill(round, 0, 100);
    }
    expect(await stream.finish()).toBe(expected.digest('hex'));
  });
  await Promise.all(digests);
});

test('pieces of random sizes do not overwrite those that still wait for the thread', async () => {
  const threads = startThreads(1);
  const digests = [1, 2, 3, 4, 5, 6].map(async (seed) => {
    const random = seededRandom(seed);
    const content = randomBytes(6_000_000);
    using stream = threads.start();
    for (let at = 0, bytes = 0; at < content.byteLength; at += bytes) {
      bytes = 1 + random.integer(600_000);
      await stream.update(content.subarray(at, at + bytes));
    }
    expect(await stream.finish()).toBe(createHash('md5').update(content).digest('hex'));
  });
  await Promise.all(digests);
});

test('a body that stalls or is abandoned does not delay the others', async () => {
  const threads = startThreads(1);
  using stalled = threads.start();
  await stalled.update(new Uint8Array(3_000_000));
  {
    using abandoned = threads.start();
    await abandoned.update(new Uint8Array(3_000_000));
  }
  using empty = threads.start();
  expect(await empty.finish()).toBe('d41d8cd98f00b204e9800998ecf8427e');
});

test('a stream whose thread has stopped fails instead of returning a wrong digest', async () => {
  const threads = startThreads(1);
  using stream = threads.start();
  await stream.update(new Uint8Array(1000));
  await threads.close();
  await expect(stream.update(new Uint8Array(1000))).rejects.toMatchObject({ code: 'closed' });
  await expect(stream.finish()).rejects.toMatchObject({ code: 'closed' });
});

test('streams that share a thread each get their own CRC64NVME', async () => {
  const threads = startThreads(1);
  using one = threads.start('crc64nvme');
  using other = threads.start('crc64nvme');
  for (const piece of ['1234', '56789']) for (const stream of [one, other]) await stream.update(Buffer.from(piece));
  expect([await one.finish(), await other.finish()]).toEqual(['ae8b14860a799888', 'ae8b14860a799888']);
});
