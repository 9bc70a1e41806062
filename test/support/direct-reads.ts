/** Two nodes and a volume in a real storage engine: one node owns it, and the other reads it directly. */
import { expect, test } from 'vitest';
import { equalBytes } from '../../src/base/bytes.ts';
import { type Clock, systemClock } from '../../src/base/clock.ts';
import { systemRandom } from '../../src/base/random.ts';
import { MiB } from '../../src/base/units.ts';
import { newId, type StoreId, type VolumeId } from '../../src/contracts/storage/ids.ts';
import type { RpcConnection } from '../../src/store/rpc/rpc.ts';
import { driverOf, openDirectReader } from '../../src/store/startup/volumes/volume-drivers.ts';
import { nodeVolume } from '../../src/store/volume/node/node-volume.ts';
import { readOperation } from '../../src/store/volume/node/operations.ts';
import { volumeHandlers } from '../../src/store/volume/node/volume-handlers.ts';
import { readBlockRange, readWholeBlock } from '../../src/store/volume/read-block.ts';
import { type SealedBlock, sealBlock } from '../../src/store/volume/stored-form.ts';
import type { Volume } from '../../src/store/volume/volume.ts';
import { startTestRpc } from './rpc.ts';

export type TwoNodes = AsyncDisposable & {
  readonly owned: Volume;
  /** The same volume on the node that does not own it. */
  readonly volume: Volume;
  /** How many reads have passed through the owner. */
  readsByOwner: number;
  /** Runs after the owner has answered where a block is, and before the other node gets the answer. */
  afterLocate: (() => Promise<void>) | undefined;
};

/** Creates a volume at `url`. The reader may see the engine differently, through `readerUrl`. */
export async function startTwoNodes(url: string, readerUrl = url, clock: Clock = systemClock): Promise<TwoNodes> {
  const ids = { storeId: newId<StoreId>(systemRandom), volumeId: newId<VolumeId>(systemRandom) };
  const given = {
    ...ids,
    clock: systemClock,
    random: systemRandom,
    onDamage: () => undefined,
    onProblem: () => undefined,
  };
  await driverOf(url).create(url, given);
  const owned = await driverOf(url).open(url, given);
  const rpc = await startTestRpc(volumeHandlers(() => owned));
  const socket = rpc.connect();
  const connection: RpcConnection = {
    close: () => socket.close(),
    call: async (operation, request, options) => {
      if (operation === readOperation) nodes.readsByOwner += 1;
      const response = await socket.call(operation, request, options);
      if (operation === 'volume.locate') await nodes.afterLocate?.();
      return response;
    },
  };
  const volume = nodeVolume(owned.id, connection, { isInEngine: true, direct: openDirectReader(readerUrl), clock });
  const dispose = async () => {
    await volume.close();
    await rpc.close();
    await owned.close();
  };
  const nodes: TwoNodes = { owned, volume, readsByOwner: 0, afterLocate: undefined, [Symbol.asyncDispose]: dispose };
  return nodes;
}

export const randomBlock = (bytes: number) => sealBlock([systemRandom.bytes(bytes)], 3);

export async function expectReadable(volume: Volume, { address, payload }: SealedBlock): Promise<void> {
  expect(equalBytes(await readWholeBlock(volume, address), payload[0] as Uint8Array)).toBe(true);
}

/** The tests for every engine. `newUrl` returns the URL of an empty directory or prefix. */
export function directReadTests(newUrl: () => string): void {
  test.each([100, 300_000, 8 * MiB])('a block of %d bytes is read without passing through the owner', async (bytes) => {
    await using nodes = await startTwoNodes(newUrl());
    const block = randomBlock(bytes);
    await nodes.volume.put(block);
    await expectReadable(nodes.volume, block);
    const range = { from: bytes / 2, to: bytes - 1 };
    const part = await readBlockRange(nodes.volume, block.address, range, block);
    expect(equalBytes(part, (block.payload[0] as Uint8Array).subarray(range.from, range.to))).toBe(true);
    expect(nodes.readsByOwner).toBe(0);
  });

  test('a block whose pack was merged after it was located is read through the owner, once', async () => {
    const url = newUrl();
    await using nodes = await startTwoNodes(url);
    const { owned, volume } = nodes;
    const block = randomBlock(1000);
    await owned.put(block);
    const reader = openDirectReader(url);
    nodes.afterLocate = async () => {
      nodes.afterLocate = undefined;
      const location = await owned.locate?.(block.address);
      for (let more = 0; more < 80; more++) await owned.put(randomBlock(1000));
      const readOldPack = () =>
        location &&
        reader?.read(location).then(
          () => 'there',
          (error) => error.code,
        );
      await expect.poll(readOldPack, { timeout: 100_000, interval: 200 }).toBe('not_found');
    };
    await expectReadable(volume, block);
    await expectReadable(volume, block);
    reader?.close();
    expect(nodes.readsByOwner).toBe(1);
  });
}
