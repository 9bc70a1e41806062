import { createSHA256 } from 'hash-wasm';
import { expect, test } from 'vitest';
import { utf8 } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { silentLog } from '../../base/observe/log.ts';
import { nameBlock } from '../../contracts/storage/block-name.ts';
import { type CacheServers, keyOfPart, partBytes } from './cache-servers.ts';
import { CacheTier } from './cache-tier.ts';

/** Answers one request after the other. */
function serverWithDelay(delayMs: number): CacheServers {
  const values = new Map<number, Uint8Array>();
  let last = Promise.resolve();
  const answer = <T>(act: () => T): Promise<T> => {
    const answered = last.then(() => systemClock.sleep(delayMs)).then(act);
    last = answered.then(() => undefined);
    return answered;
  };
  return {
    serverOf: () => 'server',
    receivedBytes: () => 0,
    get: ({ number }) => answer(() => values.get(number)),
    set: ({ number }, value) => answer(() => void values.set(number, value)),
    has: ({ number }) => answer(() => values.has(number)),
    delete: ({ number }) => answer(() => void values.delete(number)),
    probe: () => answer(() => undefined),
    close: () => undefined,
  };
}

function open(servers: CacheServers): CacheTier {
  const surroundings = { clock: systemClock, log: silentLog, secret: utf8('secret') };
  return new CacheTier({ name: 'tier', servers, ...surroundings, maxEntryBytes: 2 ** 27, timeoutMs: 500 });
}

const block = new Uint8Array(12 * partBytes);
const name = nameBlock([block]);

test('a server that sends a large block is not too slow', async () => {
  const cache = open(serverWithDelay(50));
  await cache.put(name, block);
  expect((await cache.get(name))?.byteLength).toBe(block.byteLength);
  expect(cache.offline).toEqual([]);
  await cache.close();
});

test('a server that is still sending a value is not too slow', async () => {
  let received = 0;
  const cache = open({ ...serverWithDelay(800), receivedBytes: () => received++ });
  await cache.put(name, new Uint8Array(1));
  expect((await cache.get(name))?.byteLength).toBe(1);
  await cache.close();
});

test('a server that does not answer is not used', async () => {
  const cache = open(serverWithDelay(5_000));
  expect(await cache.get(name)).toBeUndefined();
  expect(cache.offline).toMatchObject([{ server: 'server' }]);
  await cache.close();
});

test('a server that was only busy is used again at once', async () => {
  let isBusy = true;
  const servers = serverWithDelay(0);
  const cache = open({
    ...servers,
    get: (part) => (isBusy ? new Promise(() => undefined) : servers.get(part)),
  });
  await cache.put(name, block);
  expect(await cache.get(name)).toBeUndefined();
  isBusy = false;
  await expect.poll(() => cache.offline, { interval: 1, timeout: 500 }).toEqual([]); // the second probe is later
  expect((await cache.get(name))?.byteLength).toBe(block.byteLength);
  await cache.close();
});

test('closing ends running calls', async () => {
  const cache = open(serverWithDelay(60_000));
  const reading = cache.get(name);
  await cache.close();
  expect(await reading).toBeUndefined();
});

/**
 * Given the SHA-256 of an unknown message of `length` bytes, returns bytes to append to that message and the SHA-256 of
 * the result.
 */
async function extendSha256(digest: Buffer, length: number) {
  const padding = Buffer.alloc(64 * Math.ceil((length + 9) / 64) - length);
  padding[0] = 0x80;
  padding.writeUInt32BE(8 * length, padding.length - 4);
  const hasher = (await createSHA256()).init().update(new Uint8Array(length + padding.length));
  const state = hasher.save();
  state.set(Buffer.from(digest).swap32(), 76); // The hash follows a tag, the input buffer and the length.
  const forged = hasher.load(state).update('forged').digest('binary');
  return { appended: Buffer.concat([padding, utf8('forged')]), forged };
}

test('a server cannot append data to an entry by extending its SHA-256', async () => {
  const servers = serverWithDelay(0);
  const cache = open(servers);
  const data = utf8('data');
  const part = { block: nameBlock([data]), number: 0 };
  await cache.put(part.block, data);
  const entry = Buffer.from((await servers.get(part)) ?? []);
  const [size, digest] = [entry.subarray(-36, -32), entry.subarray(-32)];
  const { appended, forged } = await extendSha256(digest, `secret${keyOfPart(part)}sizedata`.length);
  await servers.set(part, Buffer.concat([data, appended, size, forged]), { isPinned: false });
  expect(await cache.get(part.block)).toBeUndefined();
  await cache.close();
});

test('a server cannot pass off part 11 as part 1 by moving a digit into the size', async () => {
  const servers = serverWithDelay(0);
  const cache = open(servers);
  await cache.put(name, block);
  const entry = Buffer.from((await servers.get({ block: name, number: 11 })) ?? []);
  const [data, size, digest] = [entry.subarray(0, -36), entry.subarray(-36, -32), entry.subarray(-32)];
  const forged = Buffer.concat([size.subarray(3), data, utf8('1'), size.subarray(0, 3), digest]);
  await servers.set({ block: name, number: 1 }, forged, { isPinned: false });
  const found = await cache.get(name, { range: { from: partBytes, to: 2 * partBytes, of: block.byteLength } });
  expect(found?.byteLength).toBeUndefined();
  await cache.close();
});
