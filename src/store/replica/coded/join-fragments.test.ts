import { closeSync, openSync, writeSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { bodyOf, readAll } from '../../../../test/support/bodies.ts';
import {
  forgeFragment,
  fragmentOf,
  type PlacedFragment,
  startCodedStorage,
} from '../../../../test/support/coded-blocks.ts';
import { newFileVolume } from '../../../../test/support/file-volumes.ts';
import { noHeaders } from '../../../../test/support/replicated-blocks.ts';
import { present } from '../../../base/assert.ts';
import { computeAtOnce } from '../../../base/async/computation.ts';
import { equalBytes } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { BlockMemory, give } from '../../../base/memory/block-memory.ts';
import { libc } from '../../../base/os/libc.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { findRepair } from '../../catalog/repair-queue.ts';
import { wrapVolume } from '../../volume/wrap-volume.ts';
import { subsets } from './codec.ts';
import { joinFragments } from './join-fragments.ts';

/** The last data fragment is one chunk shorter than the others. */
const size = 1.5 * MiB + 1;

/** Stores an object of one block. The `remote` fragments can only be read into memory, like those of another node. */
async function storedObject(remote: readonly number[]) {
  const root = await mkdtemp(join(tmpdir(), 'copyset-fragments-'));
  const blockMemory = new BlockMemory({ budgetBytes: 16 * MiB });
  const storage = await startCodedStorage('4+2', {
    // Without timers, a busy machine causes neither stragglers nor hedges.
    clock: { ...systemClock, timer: () => () => undefined },
    blockMemory,
    openVolume: (id) => newFileVolume(join(root, id), id, blockMemory),
    bucketDefaults: { blockBytes: 4 * MiB },
  });
  const { store, classId, context } = storage;
  const volumes = storage.registry.local();
  onTestFinished(async () => {
    await Promise.all(volumes.map((volume) => volume.close()));
    await rm(root, { recursive: true });
  });
  const content = context.random.bytes(size);
  await store.createBucket('bucket', { classId });
  await store.put('bucket', 'key', { body: bodyOf(content), headers: noHeaders });
  const block = context.blocks.seal([content], classId).address;
  const fragment = (index: number) => fragmentOf(storage, block, index);
  for (const { registered, volume } of remote.map(fragment))
    registered.volume = wrapVolume(volume, { pageCache: undefined });
  /** Checks the bytes of a range, and says who had to put them together. */
  const read = async (from: number, to: number, { mayHoldMemory = true } = {}): Promise<string> => {
    const piece = await context.blocks.readOrFileRange(block, { from, to, of: size }, { mayHoldMemory });
    const bytes = piece instanceof Uint8Array ? piece : new Uint8Array(to - from);
    const sent = 'parts' in piece && structuredClone({ parts: piece.parts, sources: piece.sources });
    const fault = sent && computeAtOnce(joinFragments(sent, bytes));
    const isRight = 'span' in piece || equalBytes(bytes, content.subarray(from, to));
    if (piece instanceof Uint8Array) give(piece);
    else piece.release();
    // The kernel may evict pages at any time.
    if (fault === 'cold') return read(from, to, { mayHoldMemory });
    expect(isRight, `bytes ${from} to ${to}`).toBe(true);
    return piece instanceof Uint8Array ? 'the store' : 'the reader';
  };
  return { storage, blockMemory, content, block, fragment, read };
}

/** Changes bytes in the file of a fragment. */
async function damageFragment({ volume: { pageCache }, address }: PlacedFragment, at: number): Promise<void> {
  const range = { from: at, to: at + 8 };
  await pageCache?.load?.(address, range);
  const open = present(pageCache?.fileRange(address, range), 'the range that was just loaded');
  const fd = openSync(`/proc/self/fd/${open.span.fd}`, 'r+');
  writeSync(fd, 'damaged!', open.span.position);
  closeSync(fd);
  open.release();
}

describe.runIf(libc !== undefined)('a download without some fragments', () => {
  test.each([[[]], [[1, 3, 4]], [[0, 1, 2, 3, 4, 5]]])(
    'is decoded by its reader, with %j in memory',
    async (remote) => {
      const { storage, blockMemory, fragment, read } = await storedObject(remote);
      const { random } = storage.context;
      for (const away of subsets([0, 1, 2, 3, 4, 5].map(fragment), 2)) {
        for (const { registered } of away) registered.volume = undefined;
        expect(await read(0, size)).toBe('the reader');
        for (const from of [random.integer(size), random.integer(size), size - 1])
          await read(from, from + 1 + random.integer(size - from));
        for (const { registered, volume } of away) registered.volume = volume;
      }
      await expect.poll(() => blockMemory.usedBytes).toBe(0);
      expect(blockMemory.forgottenBytes).toBe(0);
    },
  );

  test('holds only memory that was reserved for it', async () => {
    const { storage, fragment, read } = await storedObject([1, 2, 3, 4, 5]);
    fragment(0).registered.volume = undefined;
    expect(await read(0, 300 * KiB)).toBe('the store');
    expect(await read(0, size, { mayHoldMemory: false })).toBe('the store');
    for await (const piece of (await storage.store.get('bucket', 'key')).pieces()) {
      expect(piece).toHaveProperty('parts');
      expect(storage.context.memory.inUse).toBeGreaterThan(size);
      expect(storage.repair.read.coding.readPool.inUse).toBe(0);
      piece.release({ end: size });
    }
    expect(storage.context.memory.inUse).toBe(0);
  });

  test.each([
    ['wrong', 2, forgeFragment],
    ['wrong', 4, forgeFragment],
    ['damaged', 0, damageFragment],
    ['damaged', 4, damageFragment],
  ])('continues without the %s fragment %i, and queues it', async (_, index, spoil) => {
    const { storage, content, block, fragment } = await storedObject([]);
    await spoil(fragment(index), 300 * KiB);
    fragment(1).registered.volume = undefined;
    expect(equalBytes(await readAll(await storage.store.get('bucket', 'key')), content)).toBe(true);
    await storage.settle();
    expect((await findRepair(storage.kv, block))?.volumes).toContain(fragment(index).volume.id);
  });
});
