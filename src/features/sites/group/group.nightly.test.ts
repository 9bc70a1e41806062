import { expect, test } from 'vitest';
import { remedyByHand } from '../../../../test/support/advice.ts';
import { MemorySite, startGroup } from '../../../../test/support/memory-site.ts';
import { equalBytes } from '../../../base/bytes.ts';
import { changeAccessKey, removeAccessKey } from '../../../store/catalog/access-keys.ts';
import { groupKey } from '../../../store/catalog/records/group.ts';
import { ask } from '../peers.ts';
import { copying } from './messages.ts';

const poll = <T>(read: () => Promise<T>) => expect.poll(read, { interval: 10 });
const entryAt = async (site: MemorySite, name: string) =>
  (await site.status()).sites.find((each) => each.name === name);
const revoke = (home: MemorySite, id: string) => removeAccessKey(home.group.keyCatalog, id);
const latest = { counter: 0, nonce: '0'.repeat(16), atMs: 0, home: '0'.repeat(16), epoch: 0 };
const call = (from: MemorySite, site: string) => ask({ peers: from.group.peers, site }, copying, { latest, after: '' });

test('keys are changed only at the home, and a key that was disabled at one site stays disabled there', async () => {
  await using sites = await startGroup();
  const { a, b, c } = sites;
  await expect(b.addKey('bob')).rejects.toThrow('Run the command at site a');
  await expect(b.invite('d')).rejects.toThrow('Run the command at site a');
  const ann = await a.addKey('ann');
  await poll(() => b.users()).toEqual(['ann']);
  await changeAccessKey(b.kv, ann, { isDisabledHere: true });
  await changeAccessKey(a.group.keyCatalog, ann, { policy: 'another policy' });
  await a.addKey('bob');
  await poll(() => b.users()).toEqual(['bob']);
  await poll(() => c.users()).toEqual(['ann', 'bob']);
});

test('keys that need several pages are copied and revoked, and an idle group commits nothing', async () => {
  await using a = await MemorySite.start('a');
  await using b = await MemorySite.start('b');
  const ids: string[] = [];
  for (let at = 0; at < 160; at++) ids.push(await a.addKey(`user${at}`, 'x'.repeat(at < 40 ? 20_000 : 10)));
  await a.admit(b);
  expect(await b.users()).toHaveLength(160);
  for (const id of ids.filter((_, at) => at % 2 === 0)) await revoke(a, id);
  await a.addKey('last');
  await poll(() => b.users()).toEqual(await a.users());

  const greetTwice = async () => {
    for (let count = 0; count < 2; count++) {
      const before = (await entryAt(b, 'a'))?.lastContactMs;
      await poll(async () => (await entryAt(b, 'a'))?.lastContactMs).not.toBe(before);
    }
    return [(await a.kv.status()).revision, (await b.kv.status()).revision];
  };
  expect(await greetTwice()).toEqual(await greetTwice());
});

test('a restored site has dropped a revoked key when its start ends, and no other site gets the key back', async () => {
  await using sites = await startGroup();
  const { a, b, c } = sites;
  const ann = await a.addKey('ann');
  await poll(() => b.users()).toEqual(['ann']);
  const restore = await b.backUp();
  await revoke(a, ann);
  await poll(() => c.users()).toEqual([]);
  await restore();
  await b.start();
  for (const site of [a, b, c]) expect(await site.users()).toEqual([]);
});

test('a restored home takes back what it has lost, and keeps what it has changed since', async () => {
  await using sites = await startGroup();
  const { a, b, c } = sites;
  const [revoked, disabled, revokedLater] = [await a.addKey('revoked'), await a.addKey('off'), await a.addKey('later')];
  const restore = await a.backUp();
  const d = await sites.start('d');
  await a.admit(d);
  await a.admin.removeSite({ name: 'c' });
  await revoke(a, revoked);
  await changeAccessKey(a.group.keyCatalog, disabled, { isDisabled: true });
  await a.addKey('forgotten');
  for (const site of [b, d]) await poll(() => site.users()).toEqual(['forgotten', 'later']);

  await Promise.all([b.stop(), c.stop(), d.stop(), restore()]);
  await a.start();
  // The home's counter overtakes that of the others, so only its history shows that it was restored.
  for (let count = 0; count < 10; count++) await changeAccessKey(a.group.keyCatalog, disabled, { policy: `${count}` });
  await revoke(a, revokedLater);
  await a.addKey('new');
  let hasReturned = false;
  b.refuses = ({ put = [] }) => {
    hasReturned ||= put.some(({ key }) => Buffer.from(key).includes(revoked));
    return false;
  };
  await Promise.all([b.start(), d.start()]);
  for (const site of [a, b, d]) {
    await poll(() => site.users()).toEqual(['forgotten', 'new']);
    await poll(() => site.siteNames()).toEqual(['a', 'b', 'd']);
  }
  expect(hasReturned).toBe(false);
});

test('a restored home that cannot take the changes back hands out nothing, and both sides say so', async () => {
  await using sites = await startGroup();
  const { a, b } = sites;
  const ann = await a.addKey('ann');
  const restore = await a.backUp();
  await revoke(a, ann);
  await a.addKey('bob');
  await poll(() => b.users()).toEqual(['bob']);
  await restore();
  a.refuses = ({ delete: deletes = [] }) => deletes.length > 0;
  await a.start();
  const problemsAt = async (site: MemorySite) => {
    site.offsetMs += 1_000;
    return (await site.status()).problems.join();
  };
  await poll(() => problemsAt(b)).toContain('site a, was restored from an old copy');
  await poll(() => problemsAt(a)).toContain('The access keys cannot be copied from site b');
  expect(await b.users()).toEqual(['bob']);
  await remedyByHand(
    'site.failed',
    () => a.status(),
    () => {
      a.refuses = () => false;
    },
  );
});

test('a site that is removed while it is down is refused by all, says so, and cannot bring keys back', async () => {
  await using sites = await startGroup();
  const { a, b, c } = sites;
  const ann = await a.addKey('ann');
  await poll(() => c.users()).toEqual(['ann']);
  await c.stop();
  await expect(a.admin.leaveGroup({})).rejects.toThrow('first remove b, c');
  await a.admin.removeSite({ name: 'c' });
  await revoke(a, ann);
  await poll(() => b.siteNames()).toEqual(['a', 'b']);
  await expect(call(b, 'c')).rejects.toThrow('not in the group');

  // As long as the site cannot store that it was removed, it keeps calling the others.
  c.refuses = ({ put = [] }) => put.some(({ key }) => equalBytes(key, groupKey));
  await c.start();
  for (const site of ['a', 'b']) await expect(call(c, site)).rejects.toMatchObject({ code: 'site.refused' });
  c.refuses = () => false;
  await poll(() => c.status()).toMatchObject({ isRemoved: true, problems: [expect.stringContaining('site leave')] });
  await c.admin.leaveGroup({});
  expect([await c.group.view(), await c.users()]).toEqual([undefined, ['ann']]);

  await a.admit(c);
  expect(await entryAt(a, 'c')).toMatchObject({ number: 4 });
  expect([await a.users(), await c.users()]).toEqual([[], []]);
});

test('a rebuilt site keeps its name and gets a new number, and a site that leaves disappears', async () => {
  await using sites = await startGroup();
  const { a, b, c } = sites;
  await expect(a.invite('c')).rejects.toThrow('add --replace');
  await expect(a.invite('c', { replace: true })).rejects.toThrow('Site c answers');
  const rebuilt = await sites.start('c');
  await rebuilt.admin.joinSite(await a.invite('c', { replace: true, force: true }));
  await poll(() => entryAt(b, 'c')).toMatchObject({ number: 4, state: 'connected' });
  await poll(() => c.status()).toMatchObject({ isRemoved: true });

  expect(await b.admin.leaveGroup({})).toMatchObject({ isHomeInformed: true });
  await poll(() => rebuilt.siteNames()).toEqual(['a', 'c']);
  await a.stop();
  expect(await rebuilt.admin.leaveGroup({})).toMatchObject({ isHomeInformed: false });
});

test('a site keeps its port after a restart, and a new address spreads even while the home is down', async () => {
  await using sites = await startGroup();
  const { a, b, c } = sites;
  const before = (await entryAt(a, 'b'))?.addresses ?? [];
  await b.stop();
  await b.start();
  expect((await entryAt(b, 'b'))?.addresses).toEqual(before);

  await Promise.all([a.stop(), b.stop()]);
  const squatter = await sites.start('squatter');
  squatter.port = Number(before[0]?.split(':')[1]);
  await squatter.invite('anyone');
  await b.start();
  const addresses = (await entryAt(b, 'b'))?.addresses;
  expect(addresses).not.toEqual(before);
  await poll(() => entryAt(c, 'b')).toMatchObject({ addresses, state: 'connected' });
  await a.start();
  await poll(() => entryAt(a, 'b')).toMatchObject({ addresses, state: 'connected' });
});

test('the status reports a skewed clock, a silent site and the limit', async () => {
  await using sites = await startGroup();
  const { a, b, c } = sites;
  await b.admin.limitSite({ name: 'c', bytesPerSecond: 4096 });
  await a.addKey('ann');
  await poll(() => b.users()).toEqual(['ann']);
  expect(await entryAt(b, 'c')).toMatchObject({ limitBytesPerSecond: 4096 });
  c.offsetMs = 60_000;
  await poll(async () => (await b.status()).problems).toEqual([expect.stringMatching(/site c is (59|60) s ahead/)]);
  await remedyByHand(
    'site.clock',
    () => b.status(),
    () => {
      c.offsetMs = 0;
    },
  );
  await c.stop();
  await poll(() => entryAt(b, 'c')).toMatchObject({ state: 'connecting' });
  b.offsetMs = 5_000;
  await poll(() => entryAt(b, 'c')).toMatchObject({ state: 'unreachable', lastContactMs: expect.any(Number) });
  expect((await b.status()).problems[0]).toContain('Cannot reach site c');
});
