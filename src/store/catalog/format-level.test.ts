import { expect, test } from 'vitest';
import { systemClock } from '../../base/clock.ts';
import { seededRandom } from '../../base/random.ts';
import { lowestFormatLevel, supportedFormatLevel } from '../../contracts/storage/format-level.ts';
import type { ProcessId, StoreId } from '../../contracts/storage/ids.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { checkStore } from '../startup/prepare-store.ts';
import { lockCatalog } from './catalog-lock.ts';
import { raiseFormatLevel, readFormatLevel } from './format-level.ts';
import { heartbeatCodec, leaseCodec, lockKeys, nodeKeys } from './records/lease.ts';
import { readStore, storeCodec, storeKey } from './records/store-entry.ts';

const next = supportedFormatLevel + 1;
const lease = { token: 1, process: '0123456789abcdef' as ProcessId, endpoint: 'http://node' };

async function newStore(): Promise<MemoryKv> {
  const kv = new MemoryKv({ random: seededRandom(1) });
  const store = { id: '0123456789abcdef' as StoreId, createdAtMs: 0, hashAlgorithm: 0x1e, copies: 3 };
  await kv.commit({ put: [{ key: storeKey, value: storeCodec.encode({ ...store, formatLevel: lowestFormatLevel }) }] });
  return kv;
}

async function recordStoppedNode(kv: MemoryKv, name: string, formatLevel: number): Promise<void> {
  const put = [
    { key: nodeKeys(name).lease, value: leaseCodec.encode({ ...lease, isReleased: true }) },
    { key: nodeKeys(name).heartbeat, value: heartbeatCodec.encode({ count: 1, formatLevel }) },
  ];
  await kv.commit({ put });
}

test('the level rises only when all nodes support it, and then this program refuses the store', async () => {
  const kv = await newStore();
  await recordStoppedNode(kv, 'new', next);
  await recordStoppedNode(kv, 'old', lowestFormatLevel);
  await expect(raiseFormatLevel(kv, next)).rejects.toMatchObject({
    message: expect.stringContaining(`do not support format level ${next}: old.`),
    code: 'precondition_failed',
  });
  expect(await readFormatLevel(kv)).toBe(lowestFormatLevel);

  await recordStoppedNode(kv, 'old', next);
  await raiseFormatLevel(kv, next);
  expect(await readFormatLevel(kv)).toBe(next);
  const settings = { copies: undefined };
  await expect(checkStore(kv, settings)).rejects.toMatchObject({ code: 'format.unknown_version' });
});

test('the level does not rise while a node is joining', async () => {
  const kv = await newStore();
  await kv.commit({ put: [{ key: lockKeys.lease, value: leaseCodec.encode(lease) }] });
  await expect(raiseFormatLevel(kv, next)).rejects.toMatchObject({ code: 'conflict' });
  expect(await readFormatLevel(kv)).toBe(lowestFormatLevel);
});

test.each([{ formatLevel: lowestFormatLevel - 1 }, { formatLevel: next }])(
  'a catalog with %o is not even locked',
  async (format) => {
    const kv = await newStore();
    const { record } = await readStore(kv, {});
    await kv.commit({ put: [{ key: storeKey, value: storeCodec.encode({ ...record, ...format }) }] });
    const before = await kv.status();
    const locking = lockCatalog({ ...lease, kv, clock: systemClock, durationMs: 1_000 });
    await expect(locking).rejects.toMatchObject({ code: 'format.unknown_version' });
    await expect(checkStore(kv, { copies: undefined })).rejects.toMatchObject({ code: 'format.unknown_version' });
    expect(await kv.status()).toEqual(before);
  },
);

test.each([undefined, 6, 11])('a catalog of level %s is locked only for its migration', async (formatLevel) => {
  const kv = await newStore();
  const { record } = await readStore(kv, {});
  await kv.commit({ put: [{ key: storeKey, value: storeCodec.encode({ ...record, formatLevel }) }] });
  const before = await kv.status();
  const holder = { ...lease, kv, clock: systemClock, durationMs: 1_000 };
  await expect(lockCatalog(holder)).rejects.toThrow('has the format of an earlier release');
  await checkStore(kv, { copies: undefined });
  expect(await kv.status()).toEqual(before);
  await (await lockCatalog({ ...holder, migratesFormat: true })).release();
});
