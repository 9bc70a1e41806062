import { expect, test } from 'vitest';
import { CopysetError } from '../../../../base/errors.ts';
import { BodyQueue } from './body-queue.ts';
import { BufferPool, type FillingBuffer } from './buffer-pool.ts';

const bufferBytes = 512 * 1024;

function setUp() {
  return { queue: new BodyQueue(64 * 1024), pool: new BufferPool({ bufferBytes, maxFreeBytes: 4 * bufferBytes }) };
}

function receive(buffer: FillingBuffer, text: string) {
  buffer.room.set(Buffer.from(text));
  return buffer.view(buffer.fill(text.length));
}

const textOf = (bytes: Uint8Array | undefined) => Buffer.from(bytes ?? []).toString();

test('the pieces of one turn reach a waiting reader as one, which keeps its buffer in use', async () => {
  const { queue, pool } = setUp();
  const buffer = pool.take();
  const waiting = queue.wait();
  for (const text of ['a', 'bc', 'def']) queue.gather(receive(buffer, text));
  buffer.drop();
  expect(queue.isAwaited).toBe(false);
  const { value } = await waiting;
  expect(textOf(value?.bytes)).toBe('abcdef');
  expect(pool.freeBytes).toBe(0);
  value?.release();
  expect(pool.freeBytes).toBe(bufferBytes);
});

test('pieces with a gap or from different buffers stay apart, and come before the end', async () => {
  const { queue, pool } = setUp();
  const first = pool.take();
  const waiting = queue.wait();
  queue.gather(receive(first, 'a'));
  first.fill(2);
  queue.gather(receive(first, 'b'));
  queue.gather(receive(pool.take(4), 'c'));
  queue.end();
  const pieces = [await waiting, queue.take(), queue.take()];
  expect(pieces.map((piece) => textOf(piece?.value?.bytes))).toEqual(['a', 'b', 'c']);
  expect(queue.take()).toEqual({ done: true, value: undefined });
});

test('a failure rejects the reader and releases what was gathered', async () => {
  const { queue, pool } = setUp();
  const buffer = pool.take();
  const waiting = queue.wait();
  for (const text of ['a', 'b']) queue.gather(receive(buffer, text));
  queue.fail(new CopysetError('request.aborted', 'the client disconnected'));
  queue.gather(receive(buffer, 'c'));
  buffer.drop();
  await expect(waiting).rejects.toMatchObject({ code: 'request.aborted' });
  expect(pool.freeBytes).toBe(bufferBytes);
});
