import { describe, expect, test } from 'vitest';
import {
  exchangeSlots,
  fragmentOf,
  startCodedStorage,
  writeCodedBlock,
} from '../../../../test/support/coded-blocks.ts';
import { deleteBlock } from '../../../../test/support/delete-block.ts';
import { SimTime } from '../../../../test/support/sim-clock.ts';
import { CopysetError, type ErrorCode } from '../../../base/errors.ts';
import { BlockMemory } from '../../../base/memory/block-memory.ts';
import { MiB } from '../../../base/units.ts';
import { parseCode } from '../../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { comparingDuplicates } from '../../volume/compare-duplicates.ts';
import { sealAt } from '../../volume/stored-form.ts';
import { wrapVolume } from '../../volume/wrap-volume.ts';
import { decideWrite, onWriteEvent, startWriteSet } from '../core/write-set.ts';
import { backlogOf } from '../write-backlog.ts';
import { checkCodedBlock } from './check-block.ts';

describe('the rule for coded writes', () => {
  const errors: Record<string, ErrorCode> = {
    U: 'node.unreachable',
    E: 'disk.io',
    F: 'disk.full',
    B: 'busy',
    T: 'timeout',
  };

  // Each word is a node, and each character a volume: + has stored, . is silent, o is silent and offline.
  test.each([
    ['4+2', '+++++.', 'durable'],
    ['4+2', '+++++F', 'durable'],
    ['4+2', '++++..', 'pending'],
    ['4+2', '++++EE', 'failed'],
    ['4+2', '++++', 'failed'],
    ['4+2', '+ + + + + .', 'durable'],
    ['4+2', '+ + + + U U', 'failed'],
    ['5+4', '+++ +++ ++.', 'durable'],
    ['5+4', '+++ +++ +..', 'pending'],
    ['5+4', '+++ +++ ...', 'pending'],
    ['5+4', '+++ +++ UUU', 'durable'],
    ['5+4', '+++ +++ ooo', 'durable'],
    ['5+4', '+++ +++', 'durable'],
    ['5+4', '+++ +++ EE.', 'pending'],
    ['5+4', '+++ +++ EE+', 'durable'],
    ['5+4', '+++ ++. UUU', 'pending'],
    ['5+4', '+++ ++E UUU', 'failed'],
    ['5+4', '+++ +++ FFF', 'failed'],
    ['5+4', '+++ +++ BBB', 'failed'],
    ['5+4', '+++ +++ TTT', 'failed'],
  ])('calls %s with "%s" %s', (erasure, site, decision) => {
    const states = new Map(
      site
        .split(' ')
        .flatMap((word, node) => word.split('').map((state, disk) => [`${node}${disk}` as VolumeId, state] as const)),
    );
    let set = startWriteSet({
      targets: [...states.keys()],
      quorum: 2,
      coded: { code: parseCode(erasure), isOffline: (id) => states.get(id) === 'o' },
      domainOf: (id) => id,
      nodeOf: (id) => id.slice(0, 1),
    });
    for (const [volume, state] of states) {
      const code = errors[state];
      if (state === '+') set = onWriteEvent(set, { kind: 'stored', volume });
      if (code !== undefined) set = onWriteEvent(set, { kind: 'failed', volume, error: new CopysetError(code, state) });
    }
    expect(decideWrite(set)).toBe(decision);
  });
});

async function sealedBlock(erasure = '4+2', size = MiB) {
  const time = new SimTime();
  const blockMemory = new BlockMemory({ budgetBytes: 8 * MiB });
  const storage = await startCodedStorage(erasure, { clock: time.clock(), blockMemory });
  const { blocks, random } = storage.context;
  const sealed = blocks.seal([size > MiB ? new Uint8Array(size) : random.bytes(size)], storage.classId);
  const fragment = (index: number) => fragmentOf(storage, sealed.address, index);
  /** Delays the put of this block's fragment until the result is called. */
  const holdPut = (index: number) => {
    const { registered, volume } = fragment(index);
    const { promise, resolve } = Promise.withResolvers<void>();
    const put: typeof volume.put = async (block, call) => {
      if (block.address.name === sealed.address.name) await promise;
      return volume.put(block, call);
    };
    registered.volume = wrapVolume(volume, { put });
    return resolve;
  };
  const write = (quorum = 2) => time.run(blocks.write(sealed, { quorum }), 60_000, 'the write');
  return { time, storage, blocks, block: sealed.address, fragment, holdPut, write };
}

describe('a coded write', () => {
  test('names the volume that it lacks, and fails without a spare or if all fragments were asked for', async () => {
    const { storage, fragment, write } = await sealedBlock();
    const { registered, volume } = fragment(0);
    registered.volume = undefined;
    expect((await write()).missing()).toEqual([volume.id]);
    await expect(write(6)).rejects.toThrow('but all are needed');
    fragment(5).registered.volume = undefined;
    await expect(write()).rejects.toMatchObject({ code: 'write.not_durable' });
    await expect.poll(() => storage.context.blockMemory.usedBytes).toBe(0);
  });

  test('waits for a silent failure domain only until it is marked offline', async () => {
    const { time, storage, fragment, holdPut, write } = await sealedBlock('3+3', 100);
    const pairs = [0, 1, 2, 3, 4, 5].map((index) => fragment(index).volume.id);
    Object.assign(storage.registry, { nodeOf: (id: VolumeId) => `node${pairs.indexOf(id) >> 1}` });
    for (const index of [4, 5]) {
      holdPut(index);
      storage.context.clock.timer(5_000, () => Object.assign(fragment(index).registered, { isOffline: true }));
    }
    expect((await write()).missing()).toEqual(pairs.slice(4));
    expect(Math.floor(time.nowMs / 1_000)).toBe(5);
  });

  test('does not reuse parity that a slow put still needs', async () => {
    const { storage, block, holdPut, write } = await sealedBlock();
    const release = holdPut(5);
    const written = await write();
    await writeCodedBlock(storage, storage.context.random.bytes(MiB));
    release();
    await expect.poll(written.missing).toEqual([]);
    expect(await checkCodedBlock(storage.repair, block)).toMatchObject({ written: [], unrepaired: [] });
  });

  test('counts all fragments in the backlog of a slow volume', async () => {
    const { storage, fragment, holdPut, write } = await sealedBlock('2+2', 16 * MiB);
    holdPut(0);
    // Encoding this block takes several iterations of the event loop, in which the simulated time needs something to
    // do.
    for (let iteration = 0; iteration < 10; iteration++) void storage.context.clock.sleep(iteration);
    await write();
    expect(backlogOf(fragment(0).volume).isFull).toBe(true);
  });

  test('is placed again after two volumes have exchanged their slots', async () => {
    const { storage, blocks, block, write } = await sealedBlock();
    const written = await write();
    expect(blocks.isPlaced(written)).toBe(true);
    await exchangeSlots(storage, block, { isMoving: true });
    expect(blocks.isPlaced(written)).toBe(false);
    expect(await blocks.keep(written.ref, block)).toBeUndefined();
    expect(blocks.isPlaced(await blocks.confirm(written.ref, { classId: block.classId, quorum: 2 }))).toBe(true);
    expect(await checkCodedBlock(storage.repair, block)).toMatchObject({ written: [], unrepaired: [] });
  });

  test('is kept only with every fragment, and that fences each of them', async () => {
    const { blocks, block, fragment, write } = await sealedBlock();
    const { ref } = await write();
    const { volume, address } = fragment(4);
    const token = await volume.deleteToken();
    const kept = await blocks.keep(ref, block);
    expect(kept && blocks.isPlaced(kept)).toBe(true);
    expect(await volume.delete(address, { token })).toBe(false);
    await deleteBlock(volume, address);
    expect(await blocks.keep(ref, block)).toBeUndefined();
  });
});

test('of two encodings with valid checksums, the one that matches the name stays', async () => {
  const storage = await startCodedStorage('2+2');
  const { blocks } = storage.context;
  const right = blocks.seal([Uint8Array.of(1)], storage.classId);
  const wrong = sealAt(right.address, [Uint8Array.of(2)]);
  for (const index of [0, 1, 2, 3]) {
    const { registered, volume } = fragmentOf(storage, right.address, index);
    registered.volume = comparingDuplicates(volume);
  }
  await blocks.write(wrong, { quorum: 4 });
  await blocks.write(right, { quorum: 4 });
  await expect(blocks.write(wrong, { quorum: 4 })).rejects.toMatchObject({ code: 'write.not_durable' });
  expect(await checkCodedBlock(storage.repair, right.address)).toMatchObject({ written: [] });
});
