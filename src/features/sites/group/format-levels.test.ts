import { expect, test } from 'vitest';
import { MemorySite, startGroup } from '../../../../test/support/memory-site.ts';
import { concatBytes } from '../../../base/bytes.ts';
import type { ProcessId } from '../../../base/ids.ts';
import {
  allowFeatures,
  featureFormatLevel,
  groupFormatLevel,
  raiseFormatLevel,
  readAvailableLevel,
  readFormatLevel,
  supportedFormatLevel,
} from '../../../store/catalog/format-level.ts';
import { heartbeatCodec, leaseCodec, nodeKeys } from '../../../store/catalog/records/lease.ts';
import { recordKeyUse } from '../../../store/catalog/used-keys.ts';
import { copying, greeting } from './messages.ts';

/** Gives the site a stopped node whose version supports this level. */
async function setNodeLevel({ kv }: MemorySite, formatLevel: number): Promise<void> {
  const lease = { token: 1, process: '0123456789abcdef' as ProcessId, endpoint: 'http://node', isReleased: true };
  const put = [
    { key: nodeKeys('node').lease, value: leaseCodec.encode(lease) },
    { key: nodeKeys('node').heartbeat, value: heartbeatCodec.encode({ count: 1, formatLevel }) },
  ];
  await kv.commit({ put });
}

/** Takes the flag `knowsLevels` out of the site's greetings or of the pages that it gets, as version 0.2 sends them. */
function withoutFlag({ group: { peers } }: MemorySite, question: typeof greeting | typeof copying): void {
  const call = peers.call.bind(peers);
  peers.call = async function* (site, name, request, options) {
    if (name !== question.name) return yield* call(site, name, request, options);
    if (question === greeting) {
      const older = greeting.request.encode({ ...greeting.request.decode(request), knowsLevels: undefined });
      return yield* call(site, name, older, options);
    }
    const page = copying.answer.decode(concatBytes(...(await Array.fromAsync(call(site, name, request, options)))));
    yield copying.answer.encode({ ...page, knowsLevels: undefined });
  };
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

test('a site that was rolled back keeps the level down, although it repeats its earlier report', async () => {
  await using group = await startGroup();
  const { a, c } = group;
  await untilAvailable(a, supportedFormatLevel);
  withoutFlag(c, greeting);
  await untilAvailable(a, featureFormatLevel);
  await expect(raiseFormatLevel(a.kv, supportedFormatLevel)).rejects.toThrow(`level ${supportedFormatLevel}: c.`);
});

test('a site does not believe the levels in the list of a home that was rolled back', async () => {
  await using group = await startGroup();
  const { a, b, c } = group;
  await untilAvailable(c, supportedFormatLevel);
  await b.stop();
  withoutFlag(c, copying);
  await a.addKey('new');
  await untilAvailable(c, featureFormatLevel);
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
