import { expect, test } from 'vitest';
import { MemorySite, startGroup } from '../../../../test/support/memory-site.ts';
import type { ProcessId } from '../../../base/ids.ts';
import {
  allowFeatures,
  featureFormatLevel,
  groupFormatLevel,
  readAvailableLevel,
  readFormatLevel,
  supportedFormatLevel,
} from '../../../store/catalog/format-level.ts';
import { heartbeatCodec, leaseCodec, nodeKeys } from '../../../store/catalog/records/lease.ts';
import { recordKeyUse } from '../../../store/catalog/used-keys.ts';

/** Gives the site a stopped node whose version supports this level. */
async function setNodeLevel({ kv }: MemorySite, formatLevel: number): Promise<void> {
  const lease = { token: 1, process: '0123456789abcdef' as ProcessId, endpoint: 'http://node', isReleased: true };
  const put = [
    { key: nodeKeys('node').lease, value: leaseCodec.encode(lease) },
    { key: nodeKeys('node').heartbeat, value: heartbeatCodec.encode({ count: 1, formatLevel }) },
  ];
  await kv.commit({ put });
}

const untilAvailable = ({ kv }: MemorySite, level: number) => expect.poll(() => readAvailableLevel(kv)).toBe(level);

test('the level rises only when all sites support it, even those that are down, and then all follow', async () => {
  await using group = await startGroup();
  const { a, b, c } = group;
  await setNodeLevel(c, groupFormatLevel);
  for (const site of [a, b]) await untilAvailable(site, groupFormatLevel);
  await c.stop();
  const refusal = 'These sites do not support format level 3: c.';
  const encrypted = [{ encryption: { kind: 'sse-c', wrappedKey: new Uint8Array() } }] as const;
  await expect(allowFeatures(a.kv)).rejects.toThrow(refusal);
  await expect(recordKeyUse(b.kv, encrypted)).rejects.toThrow(refusal);

  await setNodeLevel(c, supportedFormatLevel);
  await c.start();
  for (const site of [a, b]) await untilAvailable(site, supportedFormatLevel);
  await c.stop();
  await recordKeyUse(b.kv, encrypted);
  await c.start();
  for (const { kv } of [a, c]) await expect.poll(() => readFormatLevel(kv)).toBe(featureFormatLevel);
});

test('a site can raise the level as soon as it has joined', async () => {
  await using group = await startGroup();
  await allowFeatures(group.c.kv);
  expect(await readFormatLevel(group.c.kv)).toBe(featureFormatLevel);
});

test.each([
  { newer: 'home', refusal: 'The group has format level 3. Upgrade the joining site first' },
  { newer: 'guest', refusal: 'These sites do not support format level 3: home.' },
])('a join is refused if the $newer uses a level that the other site lacks', async ({ newer, refusal }) => {
  await using home = await MemorySite.start('home');
  await using guest = await MemorySite.start('guest');
  for (const site of [home, guest])
    await (site.name === newer ? allowFeatures(site.kv) : setNodeLevel(site, groupFormatLevel));
  await expect(home.admit(guest)).rejects.toThrow(refusal);
  expect(await home.siteNames()).toEqual(['home']);
});
