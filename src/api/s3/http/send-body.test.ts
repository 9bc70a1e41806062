import { expect, test } from 'vitest';
import { BlockMemory, give } from '../../../base/memory/block-memory.ts';
import type { PooledBuffer } from '../../../base/streams/byte-source.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { bodyFromPieces } from '../../../store/object/send/read-pieces.ts';
import { sendBuffers } from './send-body.ts';
import type { BodySink } from './transport.ts';

const memory = new BlockMemory({ budgetBytes: 8 * MiB, poisons: true });

function blockOf(length: number, byte: number): PooledBuffer {
  const bytes = memory.take(length, { isShared: true }).fill(byte);
  return { bytes, release: () => give(bytes) };
}

async function sendBlock(block: PooledBuffer, send: BodySink['send']): Promise<void> {
  const body = bodyFromPieces(async function* () {
    yield block;
  });
  const reader = { ...body, whole: () => block };
  await sendBuffers({ hasBegun: true, send }, { bytes: block.bytes.byteLength, reader }, () => undefined);
}

test('other code can run between slices that are sent without waiting', async () => {
  let hasRun = false;
  setImmediate(() => {
    hasRun = true;
  });
  const reader = bodyFromPieces(async function* () {
    for (let count = 0; count < 2000 && !hasRun; count++) yield blockOf(MiB, 0);
    throw new Error(hasRun ? 'it ran' : 'it did not run');
  });
  const sending = sendBuffers({ hasBegun: true, send: () => undefined }, { bytes: 2 ** 40, reader }, () => undefined);
  await expect(sending).rejects.toThrow('it ran');
});

test.each([10 * KiB, MiB])('a failed write of %d bytes frees its block, but keeps its bytes', async (length) => {
  const written: Uint8Array[] = [];
  const timeOut = (bytes: Uint8Array) => {
    written.push(bytes);
    return Promise.reject(new Error('too slow'));
  };
  await expect(sendBlock(blockOf(length, 1), timeOut)).rejects.toThrow('too slow');
  expect(memory.usedBytes).toBe(0);
  await sendBlock(blockOf(length, 2), () => undefined);
  expect(written.map((bytes) => bytes.every((byte) => byte === 1))).toEqual([true]);
});
