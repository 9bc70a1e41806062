import { expect, test } from 'vitest';
import { BufferPool } from './buffer-pool.ts';

const small = { bufferBytes: 8, maxFreeBytes: 16 };

test('a buffer is free again when it was dropped and its views were released', () => {
  const pool = new BufferPool(small);
  const buffer = pool.take();
  buffer.room.set([1, 2, 3]);
  const first = buffer.view(buffer.fill(3));
  buffer.room.set([4, 5]);
  const second = buffer.view(buffer.fill(2).subarray(1));
  expect([[...first.bytes], [...second.bytes], buffer.room.byteLength]).toEqual([[1, 2, 3], [5], 3]);
  buffer.drop();
  first.release();
  expect(pool.freeBytes).toBe(0);
  second.release();
  expect(pool.freeBytes).toBe(8);
});

test('a buffer is filled after the unused bytes at its start', () => {
  const buffer = new BufferPool(small).take(3);
  expect(buffer.room.byteLength).toBe(5);
  buffer.room.set([1, 2, 3, 4, 5]);
  const bytes = buffer.fill(5);
  expect([[...bytes], buffer.isFull]).toEqual([[1, 2, 3, 4, 5], true]);
});

test('a buffer without views is free when it is dropped, and is then reused', () => {
  const pool = new BufferPool(small);
  const { buffer: memory } = pool.take().room;
  expect(pool.take().room.buffer).not.toBe(memory);
  const buffer = pool.take();
  const { buffer: again } = buffer.room;
  buffer.fill(8);
  expect(buffer.isFull).toBe(true);
  buffer.drop();
  expect(pool.take().room.buffer).toBe(again);
});

test('the number of free buffers is limited; others are freed immediately', () => {
  const pool = new BufferPool(small);
  const buffers = [pool.take(), pool.take(), pool.take()];
  const memory = buffers.map(({ room }) => room);
  for (const buffer of buffers) buffer.drop();
  expect(pool.freeBytes).toBe(16);
  expect(memory.map(({ byteLength }) => byteLength)).toEqual([8, 8, 0]);
});

test('trim frees the buffers that were not needed since the last trim', () => {
  const pool = new BufferPool(small);
  for (const buffer of [pool.take(), pool.take()]) buffer.drop();
  pool.trim(); // no buffer was free all the time
  expect(pool.freeBytes).toBe(16);
  pool.take().drop();
  pool.trim();
  expect(pool.freeBytes).toBe(8);
  pool.trim();
  expect(pool.freeBytes).toBe(0);
});

test('buffers for other threads use shared memory, and are all kept until they are trimmed', () => {
  const pool = new BufferPool({ ...small, isShared: true });
  const buffers = [pool.take(), pool.take(), pool.take()];
  for (const { room } of buffers) expect(room.buffer).toBeInstanceOf(SharedArrayBuffer);
  for (const buffer of buffers) buffer.drop();
  expect(pool.freeBytes).toBe(24);
  pool.trim();
  pool.trim();
  expect(pool.freeBytes).toBe(0);
});

test('releasing a view twice is a bug', () => {
  const view = new BufferPool(small).take().view(new Uint8Array(1));
  view.release();
  expect(() => view.release()).toThrow('released only once');
});
