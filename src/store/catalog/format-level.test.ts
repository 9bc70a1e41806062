import { expect, test } from 'vitest';
import type { ProcessId, StoreId } from '../../base/ids.ts';
import { seededRandom } from '../../base/random.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { checkStore } from '../startup/prepare-store.ts';
import { raiseFormatLevel, readFormatLevel, supportedFormatLevel } from './format-level.ts';
import { heartbeatCodec, leaseCodec, lockKeys, nodeKeys } from './records/lease.ts';
import { storeCodec, storeKey } from './records/store-entry.ts';

const next = supportedFormatLevel + 1;
const lease = { token: 1, process: '0123456789abcdef' as ProcessId, endpoint: 'http://node' };

async function newStore(): Promise<MemoryKv> {
  const kv = new MemoryKv({ random: seededRandom(1) });
  const store = { id: '0123456789abcdef' as StoreId, createdAtMs: 0, hashAlgorithm: 0x1e, copies: 3 };
  await kv.commit({ put: [{ key: storeKey, value: storeCodec.encode(store) }] });
  return kv;
}

async function recordStoppedNode(kv: MemoryKv, name: string, formatLevel: number | undefined): Promise<void> {
  const put = [
    { key: nodeKeys(name).lease, value: leaseCodec.encode({ ...lease, isReleased: true }) },
    { key: nodeKeys(name).heartbeat, value: heartbeatCodec.encode({ count: 1, formatLevel }) },
  ];
  await kv.commit({ put });
}

test('the level rises only when all nodes support it, and then this program refuses the store', async () => {
  const kv = await newStore();
  await recordStoppedNode(kv, 'new', next);
  await recordStoppedNode(kv, 'old', undefined);
  await expect(raiseFormatLevel(kv, next)).rejects.toMatchObject({
    message: expect.stringContaining(`do not support format level ${next}: old.`),
    details: { what: 'format_level' },
  });
  expect(await readFormatLevel(kv)).toBe(1);

  await recordStoppedNode(kv, 'old', next);
  await raiseFormatLevel(kv, next);
  expect(await readFormatLevel(kv)).toBe(next);
  const settings = { copies: undefined, nameHash: undefined };
  await expect(checkStore(kv, settings)).rejects.toMatchObject({ code: 'format.unknown_version' });
  expect((await kv.get(storeKey))?.value[0], 'the record version, which version 0.1 refuses').toBe(3);
});

test('a call that ignores nodes that are down still waits for an older node that runs', async () => {
  const kv = await newStore();
  await kv.commit({ put: [{ key: nodeKeys('old').lease, value: leaseCodec.encode(lease) }] });
  await expect(raiseFormatLevel(kv, next, { ignoresDownNodes: true })).rejects.toThrow('old. Upgrade them, or stop');
  await recordStoppedNode(kv, 'old', undefined);
  await raiseFormatLevel(kv, next, { ignoresDownNodes: true });
  expect(await readFormatLevel(kv)).toBe(next);
});

test('the level does not rise while a node is joining', async () => {
  const kv = await newStore();
  await kv.commit({ put: [{ key: lockKeys.lease, value: leaseCodec.encode(lease) }] });
  await expect(raiseFormatLevel(kv, next)).rejects.toMatchObject({ code: 'conflict' });
  expect(await readFormatLevel(kv)).toBe(1);
});
