import { existsSync, readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { libc } from '../os/libc.ts';
import { MiB } from '../units.ts';
import { pageOffsetOf } from './aligned-memory.ts';
import { BlockMemory, give, hold } from './block-memory.ts';

const inMiB = (bytes: number) => Math.floor(bytes / MiB);

test('a returned buffer is reused, whichever view of it was returned', () => {
  const memory = new BlockMemory({ budgetBytes: 8 * MiB, poisons: false });
  give(memory.take(MiB).fill(7).subarray(100, 200));
  expect([inMiB(memory.freeBytes), memory.usedBytes]).toEqual([1, 0]);
  const second = memory.take(MiB + 1000);
  expect([second[0], second.byteLength, memory.freeBytes]).toEqual([7, MiB + 1000, 0]);
  expect(memory.take(MiB)[0]).toBe(0);
});

test('a buffer stays intact until its last holder is gone, and is poisoned then', () => {
  const memory = new BlockMemory({ budgetBytes: 8 * MiB, poisons: true });
  const taken = memory.take(MiB).fill(7);
  const [disk, peer] = [hold([taken.subarray(5), new Uint8Array(1)]), hold([taken, taken])];
  give(taken);
  disk();
  disk();
  expect([taken.at(-1), memory.freeBytes]).toEqual([7, 0]);
  peer();
  expect([taken.at(-1), memory.usedBytes]).toEqual([0xdb, 0]);
});

test('a view from an earlier use can neither free nor hold the next one', () => {
  const memory = new BlockMemory({ budgetBytes: 8 * MiB });
  const earlier = memory.take(MiB);
  give(earlier);
  memory.take(MiB);
  give(earlier);
  expect(memory.freeBytes).toBe(0);
  expect(() => hold([earlier])).toThrow('held before it is freed');
});

test('ignores foreign buffers and small ones', () => {
  const memory = new BlockMemory({ budgetBytes: 8 * MiB });
  give(new Uint8Array(MiB));
  give(new Uint8Array(new SharedArrayBuffer(MiB)));
  give(memory.take(1000));
  expect([memory.freeBytes, memory.take(1000).byteLength, memory.take(0).byteLength]).toEqual([0, 1000, 0]);
});

test('shrinking keeps the start of a buffer, and returns the other pages', ({ skip }) => {
  skip(libc === undefined, 'this needs the C library of Linux');
  const memory = new BlockMemory({ budgetBytes: 8 * MiB });
  const taken = memory.take(4 * MiB, { leadBytes: 192 }).fill(7);
  memory.shrink(taken, MiB);
  expect([pageOffsetOf(taken), taken[MiB - 1], taken[2 * MiB], inMiB(memory.usedBytes)]).toEqual([192, 7, 0, 1]);
  give(taken);
  expect(memory.usedBytes).toBe(0);
});

/** Returns what the kernel says about the mapping in which these bytes begin. */
function mappingOf(bytes: Uint8Array) {
  const address = libc?.addressOf(bytes) ?? 0;
  const mappings = readFileSync('/proc/self/smaps', 'utf8').split(/\n(?=[0-9a-f]+-)/);
  const text = mappings.findLast((each) => Number.parseInt(each, 16) <= address) ?? '';
  return { wantsHugePages: /VmFlags:.* hg/.test(text), residentKiB: Number(/\nRss: +(\d+)/.exec(text)?.[1]) };
}

test('a large buffer has huge pages, except while it is shrunk', ({ skip }) => {
  skip(libc === undefined || !existsSync('/sys/kernel/mm/transparent_hugepage'), 'this needs the huge pages of Linux');
  const memory = new BlockMemory({ budgetBytes: 16 * MiB });
  const taken = memory.take(8 * MiB);
  expect(mappingOf(taken).wantsHugePages).toBe(true);
  memory.shrink(taken, 64 * 1024);
  taken.fill(7, 0, 64 * 1024);
  expect([mappingOf(taken), memory.usedBytes]).toEqual([{ wantsHugePages: false, residentKiB: 64 }, 64 * 1024]);
  give(taken);
  expect(mappingOf(memory.take(8 * MiB)).wantsHugePages).toBe(true);
});

test('trim frees the buffers that were unused since the last call', () => {
  const memory = new BlockMemory({ budgetBytes: 8 * MiB });
  for (const one of [1, 1, 2, 3].map((size) => memory.take(size * MiB))) give(one);
  memory.trim();
  expect(inMiB(memory.freeBytes)).toBe(7);
  give(memory.take(3 * MiB));
  memory.trim();
  expect(inMiB(memory.freeBytes)).toBe(3);
  memory.trim();
  expect(memory.freeBytes).toBe(0);
});

test('keeps free memory only while it fits into the budget beside the used memory', () => {
  const memory = new BlockMemory({ budgetBytes: 3.5 * MiB });
  for (const one of Array.from({ length: 5 }, () => memory.take(MiB))) give(one);
  expect(inMiB(memory.freeBytes)).toBe(3);
  memory.take(2 * MiB);
  expect(inMiB(memory.freeBytes)).toBe(1);
});

test('forgotten buffers come back, but not one that is held', async () => {
  const memory = new BlockMemory({ budgetBytes: 0, poisons: false });
  const release = hold([memory.take(MiB)]);
  const forgetMore = () => {
    memory.take(64 * MiB);
    return memory.forgottenBytes;
  };
  await expect.poll(forgetMore, { interval: 5 }).toBeGreaterThan(0);
  expect(inMiB(memory.forgottenBytes) % 64).toBe(0);
  release();
});

test.runIf(libc !== undefined).each([16, 64])('with pages of %i KiB, memory is counted in whole pages', (kib) => {
  const pageBytes = kib * 1024;
  const memory = new BlockMemory({ budgetBytes: 0, pageBytes });
  const block = memory.take(2 ** 20);
  expect(memory.usedBytes).toBe(2 ** 20 + pageBytes);
  memory.shrink(block, 100);
  expect(memory.usedBytes).toBe(pageBytes);
});
