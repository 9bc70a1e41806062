import { describe, expect, onTestFinished, test } from 'vitest';
import { startTestRpc } from '../../../../test/support/rpc.ts';
import { TcpProxy } from '../../../../test/support/tcp-proxy.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError, toCopysetError } from '../../../base/errors.ts';
import { FaultSchedule } from '../../../base/fault-schedule.ts';
import { BlockMemory } from '../../../base/memory/block-memory.ts';
import { pick, seededRandom, systemRandom } from '../../../base/random.ts';
import { MiB } from '../../../base/units.ts';
import { addressKey } from '../../../contracts/storage/block-address.ts';
import type { StoreId, VolumeId } from '../../../contracts/storage/ids.ts';
import { MemoryDisk } from '../../disk/memory/memory-disk.ts';
import { takeArrival } from '../../rpc/blocks/arrival-checksums.ts';
import { encodeJson } from '../../rpc/rpc.ts';
import { withVolumeFaults } from '../faults/faulty-volume.ts';
import { createFileVolume, openFileVolume } from '../file/open-file-volume.ts';
import { KnownDamage } from '../known-damage.ts';
import { MemoryVolume } from '../memory/memory-volume.ts';
import { readBlockChunks, readBlockRange, readWholeBlock } from '../read-block.ts';
import { chunkBytes, sealBlock, toStoredForm } from '../stored-form.ts';
import { volumeConformance } from '../volume.conformance.ts';
import type { Volume } from '../volume.ts';
import { nodeVolume } from './node-volume.ts';
import { encodeRead, maxListedPerCall } from './operations.ts';
import { type VolumeHandlerOptions, volumeHandlers } from './volume-handlers.ts';

const storeId = '00000000000000aa' as StoreId;

for (const encryptsBlocks of [false, true]) {
  volumeConformance(`the volume of another node (${encryptsBlocks ? 'encrypted' : 'plain'})`, async () => {
    const disk = new MemoryDisk({ direct: true });
    const memory = new BlockMemory({ budgetBytes: 16 * MiB });
    await createFileVolume({ disk, storeId, clock: systemClock, random: systemRandom });
    const owned = await openFileVolume({ disk, storeId, clock: systemClock, memory });
    const handlers = volumeHandlers((id) => (id === owned.id ? owned : undefined));
    const rpc = await startTestRpc(handlers, { encryptsBlocks, memory });
    const dispose = () => rpc.close().then(() => owned.close());
    const volume = nodeVolume(owned.id, rpc.connect({ memory }));
    return { volume, setCapacity: (bytes) => disk.setCapacity(bytes), dispose };
  });
}

describe('the volume of another node', () => {
  const id = '00000000000000b1' as VolumeId;
  const blockOf = (bytes: number) => sealBlock([systemRandom.bytes(bytes)], 3);

  async function start(volumes: readonly Volume[], options: VolumeHandlerOptions = {}) {
    const handlers = volumeHandlers((wanted) => volumes.find((volume) => volume.id === wanted), options);
    const rpc = await startTestRpc(handlers, { budgetBytes: 8 * MiB });
    onTestFinished(() => rpc.close());
    return { rpc, handlers, connection: rpc.connect() };
  }

  /** The schedule counts the calls that reach the volume. */
  function observed(volumeId = id) {
    const schedule = new FaultSchedule({ seed: 1 });
    const memory = new MemoryVolume({ id: volumeId, clock: systemClock });
    return { schedule, memory, owned: withVolumeFaults(memory, { schedule, clock: systemClock }) };
  }

  test('sends every put to the owner, and leaves its volume open', async () => {
    const { schedule, owned } = observed();
    const volume = nodeVolume(id, (await start([owned])).connection, { blocks: 5 });
    expect([volume.blocks, volume.position, volume.pageCache]).toEqual([5, undefined, undefined]);
    const block = blockOf(100);
    await Promise.all([volume.put(block), volume.put(block)]);
    await volume.put(block);
    expect(schedule.calls.get('put')).toBe(3);
    await volume.check();
    expect(volume.blocks).toBe(1);
    await volume.close();
    await owned.check();
  });

  test('asks about many copies in one call', async () => {
    const owned = new KnownDamage().watch(observed().memory);
    const volume = nodeVolume(id, (await start([owned])).connection);
    const [good, damaged, missing] = [blockOf(100), blockOf(100), blockOf(100)];
    await Promise.all([owned.put(good), owned.put(damaged)]);
    owned.reportDamage?.(damaged.address);
    expect(await volume.hasCopies?.([damaged.address, good.address, missing.address], {})).toEqual([
      false,
      true,
      false,
    ]);
  });

  test('tells the owner about damage, and learns from it which copies are damaged', async () => {
    const { memory } = observed();
    const volume = nodeVolume(id, (await start([new KnownDamage().watch(memory)])).connection);
    const block = blockOf(100);
    await volume.put(block);
    memory.corrupt(block.address, (stored) => stored.fill(0));
    await expect(readWholeBlock(volume, block.address)).rejects.toMatchObject({ code: 'block.damaged' });
    await expect.poll(() => volume.list({ limit: 1 })).toMatchObject([{ isDamaged: true }]);
    expect(await volume.put(block)).toBe('stored');
  });

  test('is gone if the owner does not have it open, and passes on the errors of the owner', async () => {
    const { memory, owned } = observed();
    const { connection } = await start([owned]);
    const gone = { code: 'volume.gone' };
    const unknown = nodeVolume('00000000000000b2' as VolumeId, connection);
    await expect(unknown.put(blockOf(MiB))).rejects.toMatchObject(gone);
    await expect(unknown.check()).rejects.toMatchObject(gone);
    memory.fail(new CopysetError('volume.retired', 'a sync failed'));
    await expect(nodeVolume(id, connection).usage()).rejects.toMatchObject({ code: 'volume.retired' });
    await memory.close();
    await expect(nodeVolume(id, connection).usage()).rejects.toMatchObject(gone);
  });

  test.each([
    ['its address', 20],
    ['its data', 5000],
  ])('does not acknowledge a block if %s was changed on the way', async (_, at) => {
    const { owned } = observed();
    const { rpc } = await start([owned]);
    const proxy = await TcpProxy.start(rpc.address.port);
    onTestFinished(() => proxy.close());
    proxy.tamper = (chunk) => {
      const start = chunk.indexOf('CSB1');
      if (start >= 0) chunk.writeUInt8(chunk.readUInt8(start + at) ^ 1, start + at);
    };
    const volume = nodeVolume(id, rpc.connect({ address: proxy.address }));
    await expect(volume.put(blockOf(100_000))).rejects.toMatchObject({ code: 'request.digest_mismatch' });
    expect(owned.blocks).toBe(0);
  });

  test.each([1, 2, 3])('finds damage in chunk %i with the checksums that were computed on arrival', async (chunk) => {
    const { memory } = observed();
    const volume = nodeVolume(id, (await start([memory])).connection);
    // The last chunk is short, but the bytes after it would make it whole.
    const block = blockOf(4 * chunkBytes - 10);
    const { address, payloadBytes } = block;
    await volume.put(block);
    expect(takeArrival(await volume.read(address), 128).checksums).toHaveLength(4);
    const reads = [
      () => readBlockChunks(volume, address),
      () => readBlockRange(volume, address, { from: chunkBytes, to: payloadBytes }, { payloadBytes }),
    ];
    for (const read of reads) await read();
    memory.corrupt(address, (stored) => stored.fill(0, chunk * chunkBytes + 200, chunk * chunkBytes + 300));
    for (const read of reads) await expect(read()).rejects.toMatchObject({ code: 'block.damaged' });
  });

  test('lists more blocks than fit into one call', async () => {
    const { owned } = observed();
    for (let at = 0; at < maxListedPerCall + 10; at++) await owned.put(blockOf(16));
    const volume = nodeVolume(id, (await start([owned])).connection);
    for (const limit of [maxListedPerCall, maxListedPerCall + 5, Number.POSITIVE_INFINITY]) {
      expect(await volume.list({ limit })).toEqual(await owned.list({ limit }));
    }
  });

  test('shares one check between callers for half a second', async () => {
    const { schedule, memory, owned } = observed();
    let nowMs = 0;
    const { rpc } = await start([owned], { clock: { ...systemClock, monotonicMs: () => nowMs } });
    const volumes = [rpc.connect(), rpc.connect()].map((connection) => nodeVolume(id, connection));
    await Promise.all(volumes.map((volume) => volume.check()));
    memory.fail(new CopysetError('volume.gone', 'unplugged'));
    nowMs = 499;
    await volumes[0]?.check();
    nowMs = 500;
    for (const volume of volumes) await expect(volume.check()).rejects.toMatchObject({ code: 'volume.gone' });
    expect(schedule.calls.get('check')).toBe(2);
  });

  test.each(['put', 'read'] as const)(
    'that hangs in %s delays no other, even if its callers keep retrying',
    async (hangs) => {
      const [hung, healthy] = [observed(), observed('00000000000000b2' as VolumeId)];
      const block = blockOf(MiB);
      await hung.owned.put(block);
      const { rpc, connection } = await start([hung.owned, healthy.owned]);
      const other = nodeVolume(healthy.owned.id, connection);
      const volume = nodeVolume(id, connection);
      const before = hung.schedule.calls.get(hangs) ?? 0;
      for (let attempt = 0; attempt < 12; attempt++) {
        hung.schedule.force(hangs, 'hang');
        const abort = new AbortController();
        const call = hangs === 'put' ? volume.put(block, abort) : volume.read(block.address, undefined, abort);
        await other.put(block, { replace: true });
        await readWholeBlock(other, block.address);
        abort.abort();
        await expect(call).rejects.toMatchObject({ code: 'request.aborted' });
      }
      expect(hung.schedule.calls.get(hangs)).toBe(before + 3);
      await expect.poll(() => rpc.listener.load.usedBytes).toBe(3 * block.storedBytes);
    },
  );

  test('answers malformed requests with errors that are not bugs', async () => {
    const { owned } = observed();
    const block = blockOf(100);
    await owned.put(block);
    const { handlers } = await start([owned]);
    const random = seededRandom(1);
    const values = [
      undefined,
      null,
      -1,
      0.5,
      7,
      2 ** 60,
      '',
      'x',
      id,
      addressKey(block.address),
      [],
      {},
      { puts: 1 },
      true,
    ];
    const binary = [
      Buffer.concat(toStoredForm(block, id)),
      encodeRead({ volume: id, ...block, range: { from: 1, to: 9 } }),
    ];
    const context = { caller: 'a', signal: new AbortController().signal };
    for (let round = 0; round < 3000; round++) {
      const fields = ['address', 'after', 'partition', 'limit', 'token', 'keep', 'range'].map((name) => [
        name,
        pick(random, values),
      ]);
      const bytes = Buffer.from(pick(random, binary));
      bytes[random.integer(bytes.byteLength)] = random.integer(256);
      const json = encodeJson(round % 10 === 0 ? pick(random, values) : { volume: id, ...Object.fromEntries(fields) });
      const request = pick(random, [json, json, bytes, bytes.subarray(0, random.integer(60))]);
      const [name, handler] = pick(random, Object.entries(handlers));
      await handler(request, context).catch((error) => expect(toCopysetError(error).code, name).not.toBe('bug'));
    }
  });
});
