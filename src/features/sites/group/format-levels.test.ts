import { expect, test } from 'vitest';
import { MemorySite } from '../../../../test/support/memory-site.ts';
import { supportedFormatLevel } from '../../../contracts/storage/format-level.ts';
import type { ProcessId } from '../../../contracts/storage/ids.ts';
import { raiseFormatLevel, readAvailableLevel, readFormatLevel } from '../../../store/catalog/format-level.ts';
import { heartbeatCodec, leaseCodec, nodeKeys } from '../../../store/catalog/records/lease.ts';
import { readStore, storeCodec, storeKey } from '../../../store/catalog/records/store-entry.ts';

/** Gives the site a stopped node whose version supports this level. */
async function setNodeLevel({ kv }: MemorySite, formatLevel: number): Promise<void> {
  const lease = { token: 1, process: '0123456789abcdef' as ProcessId, endpoint: 'http://node', isReleased: true };
  const put = [
    { key: nodeKeys('node').lease, value: leaseCodec.encode(lease) },
    { key: nodeKeys('node').heartbeat, value: heartbeatCodec.encode({ count: 1, formatLevel }) },
  ];
  await kv.commit({ put });
}

/** New stores have the highest level, so the tests begin below it. */
const lower = supportedFormatLevel - 1;

async function lowerLevel({ kv }: MemorySite): Promise<void> {
  const { record } = await readStore(kv, {});
  await kv.commit({ put: [{ key: storeKey, value: storeCodec.encode({ ...record, formatLevel: lower }) }] });
}

const untilAvailable = ({ kv }: MemorySite, level: number) => expect.poll(() => readAvailableLevel(kv)).toBe(level);

test('the level rises only when all sites support it, even those that are down, and then all follow', async () => {
  await using a = await MemorySite.start('a');
  await using b = await MemorySite.start('b');
  await using c = await MemorySite.start('c');
  for (const site of [a, b, c]) await lowerLevel(site);
  for (const site of [b, c]) await a.admit(site);
  expect(await readAvailableLevel(c.kv), 'what a site knows as soon as it has joined').toBe(supportedFormatLevel);
  await setNodeLevel(c, lower);
  for (const site of [a, b]) await untilAvailable(site, lower);
  await c.stop();
  const refusal = `These sites do not support format level ${supportedFormatLevel}: c.`;
  for (const { kv } of [a, b]) await expect(raiseFormatLevel(kv, supportedFormatLevel)).rejects.toThrow(refusal);

  await setNodeLevel(c, supportedFormatLevel);
  await c.start();
  for (const site of [a, b]) await untilAvailable(site, supportedFormatLevel);
  await c.stop();
  await raiseFormatLevel(b.kv, supportedFormatLevel);
  await c.start();
  for (const { kv } of [a, c]) await expect.poll(() => readFormatLevel(kv)).toBe(supportedFormatLevel);
});

test.each([
  { newer: 'home', refusal: `The group has format level ${supportedFormatLevel}. Upgrade the joining site first` },
  { newer: 'guest', refusal: `These sites do not support format level ${supportedFormatLevel}: home.` },
])('a join is refused if the $newer uses a level that the other site lacks', async ({ newer, refusal }) => {
  await using home = await MemorySite.start('home');
  await using guest = await MemorySite.start('guest');
  const older = newer === 'home' ? guest : home;
  await lowerLevel(older);
  await setNodeLevel(older, lower);
  await expect(home.admit(guest)).rejects.toThrow(refusal);
  expect(await home.siteNames()).toEqual(['home']);
});
