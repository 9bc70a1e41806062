import { expect, test } from 'vitest';
import { type MemorySite, startGroup } from '../../../../test/support/memory-site.ts';
import { changeAccessKey, listAccessKeys, removeAccessKey } from '../../../store/catalog/access-keys.ts';

const revoke = (home: MemorySite, id: string) => removeAccessKey(home.group.keyCatalog, id);
const disable = (home: MemorySite, id: string) => changeAccessKey(home.group.keyCatalog, id, { isDisabled: true });
const setPolicy = (home: MemorySite, id: string, policy: string) =>
  changeAccessKey(home.group.keyCatalog, id, { policy });
const policyOf = async (site: MemorySite, id: string) =>
  (await listAccessKeys(site.kv)).find(({ accessKeyId }) => accessKeyId === id)?.policy;
const force = (site: MemorySite) => site.group.takeOver({ force: true });
const homeAt = async (site: MemorySite) => (await site.status()).home;

async function everywhere<T>(sites: readonly MemorySite[], read: (site: MemorySite) => Promise<T>, expected: T) {
  await expect.poll(() => Promise.all(sites.map(read)), { interval: 10 }).toEqual(sites.map(() => expected));
}

const expectUsers = (sites: readonly MemorySite[], users: string[]) => everywhere(sites, (site) => site.users(), users);

/** Waits until each site knows exactly these sites and has contact with all of them. */
function expectConnected(sites: readonly MemorySite[]) {
  const reached = async (site: MemorySite) =>
    (await site.status()).sites.map(({ name, state }) => (/^(connected|this-site)$/.test(state) ? name : '?')).sort();
  return everywhere(sites, reached, sites.map(({ name }) => name).sort());
}

/** Simulates one side of a partition: only the sites in `running` run. */
async function only(running: readonly MemorySite[], stopped: readonly MemorySite[]) {
  await Promise.all([...running, ...stopped].map((site) => site.stop()));
  await Promise.all(running.map((site) => site.start()));
}

test('a planned move loses no change that is made meanwhile, and the home can move back', async () => {
  await using sites = await startGroup();
  const { a, b, c } = sites;
  expect(await a.group.takeOver({})).toEqual({ from: 'a', to: 'a', kind: 'none' });
  expect(await b.group.takeOver({ dryRun: true })).toEqual({ from: 'a', to: 'b', kind: 'planned' });
  const ann = await a.addKey('ann');
  await disable(a, ann);
  await everywhere([b], (site) => policyOf(site, ann), '{}');
  // A merge never enables a key, so only a complete copy before the move brings this change to b.
  b.refuses = () => true;
  await changeAccessKey(a.group.keyCatalog, ann, { isDisabled: false });
  const invitation = await a.invite('late');
  await expect(b.group.takeOver({})).rejects.toThrow();
  expect(await homeAt(a)).toBe('a');
  b.refuses = () => false;
  expect(await force(b)).toEqual({ from: 'a', to: 'b', kind: 'planned' });
  expect(await b.users()).toEqual(['ann']);
  await expect(a.addKey('bob')).rejects.toThrow('Run the command at site b');
  await expect((await sites.start('late')).admin.joinSite(invitation)).rejects.toThrow('Get a new invitation');

  const d = await sites.start('d');
  await b.admit(d);
  await b.addKey('bob');
  await expectConnected([a, b, c, d]);
  expect(await a.group.takeOver({})).toEqual({ from: 'b', to: 'a', kind: 'planned' });
  await revoke(a, ann);
  await b.admin.leaveGroup({});
  await expectUsers([a, c, d], ['bob']);
  await expectConnected([a, c, d]);
});

test.each([-600_000, 600_000])('an old home whose clock is off by %d ms returns and undoes nothing', async (offMs) => {
  await using sites = await startGroup();
  const { a, b, c } = sites;
  a.offsetMs = offMs;
  const add = (name: string) => a.addKey(name);
  const [revokedAtA, offAtA, revokedAtB] = [await add('revoked-a'), await add('off-a'), await add('revoked-b')];
  const [offAtB, both, narrowed] = [await add('off-b'), await add('both'), await add('narrowed')];
  await expectUsers([b, c], await a.users());
  await only([a], [b, c]);
  await Promise.all([revoke(a, revokedAtA), disable(a, offAtA), setPolicy(a, narrowed, 'narrow')]);
  for (const id of [revokedAtB, offAtB, both]) await setPolicy(a, id, 'of a');
  const newAtA = await a.addKey('new-a');

  await only([b, c], [a]);
  await expect(b.group.takeOver({})).rejects.toMatchObject({ code: 'precondition_failed' });
  expect(await b.group.takeOver({ dryRun: true })).toEqual({ from: 'a', to: 'b', kind: 'forced' });
  expect(await homeAt(b)).toBe('a');
  expect(await force(b)).toEqual({ from: 'a', to: 'b', kind: 'forced' });
  expect(await homeAt(c)).toBe('b');
  await Promise.all([revoke(b, revokedAtB), disable(b, offAtB), b.addKey('new-b')]);
  for (const id of [revokedAtA, offAtA, both]) await setPolicy(b, id, 'of b');

  // Any site tells the old home that its term is over.
  await b.stop();
  await a.start();
  await everywhere([a], homeAt, 'b');
  await expect(a.addKey('late')).rejects.toMatchObject({ code: 'site.not_home' });
  await b.start();
  const users = ['both', 'narrowed', 'new-a', 'new-b'];
  await expectUsers([a, b, c], users);
  expect([await policyOf(a, both), await policyOf(b, narrowed)]).toEqual(['of b', 'narrow']);
  const log = b.warnings.find((line) => line.includes('were merged'));
  for (const id of [revokedAtA, newAtA, both]) expect(log).toContain(id);

  expect(await a.group.takeOver({})).toEqual({ from: 'b', to: 'a', kind: 'planned' });
  await a.addKey('z');
  await expectUsers([a, b, c], [...users, 'z']);
});

test('a new home takes what only another site has received, and nothing from a site that is behind', async () => {
  await using sites = await startGroup();
  const { a, b, c } = sites;
  const d = await sites.start('d');
  await a.admit(d);
  const [early, late, enabled] = [await a.addKey('early'), await a.addKey('late'), await a.addKey('enabled')];
  await disable(a, enabled);
  await expectUsers([b, c, d], ['early', 'late']);
  await everywhere([d], (site) => policyOf(site, enabled), '{}');
  await d.stop();
  await revoke(a, early);
  await changeAccessKey(a.group.keyCatalog, enabled, { isDisabled: false });
  await expectUsers([b], ['enabled', 'late']);
  await b.stop();
  await revoke(a, late);
  const e = await sites.start('e');
  await a.admit(e);
  await a.addKey('last');
  await expectUsers([c, e], ['enabled', 'last']);
  await a.stop();

  await b.start();
  await force(b);
  await expectUsers([b], ['enabled', 'last']);
  await d.start();
  await b.admin.removeSite({ name: 'a' });
  await expectConnected([b, c, d, e]);
  await expectUsers([b, c, d, e], ['enabled', 'last']);
});

test('of two sites that force at once, one stays the home, and has the changes and the sites of both', async () => {
  await using sites = await startGroup();
  const { a, b, c } = sites;
  const [ann, bob] = [await a.addKey('ann'), await a.addKey('bob')];
  await expectUsers([b, c], ['ann', 'bob']);
  const d = await sites.start('d');
  await only([b], [a, c]);
  await force(b);
  await Promise.all([revoke(b, ann), b.addKey('of-b'), b.admit(d)]);
  await only([c], [b, d]);
  await force(c);
  await Promise.all([revoke(c, bob), c.addKey('of-c')]);
  await Promise.all([a.start(), b.start(), d.start()]);
  await expectUsers([a, b, c, d], ['of-b', 'of-c']);
  await expectConnected([a, b, c, d]);
  const homes = new Set(await Promise.all([a, b, c, d].map(homeAt)));
  expect(homes.size).toBe(1);

  await (homes.has('b') ? b : c).stop();
  const outcomes = await Promise.allSettled([force(a), force(d)]);
  expect(outcomes.map(({ status }) => status)).toContain('fulfilled');
  await expect.poll(async () => (await homeAt(a)) === (await homeAt(d))).toBe(true);
  expect(await homeAt(a)).toMatch(/^[ad]$/);
});

test('sites that two homes admit get different numbers, and a name stays with the site of the new home', async () => {
  await using sites = await startGroup();
  const { a, b, c } = sites;
  const [d, e, rival] = [await sites.start('d'), await sites.start('e'), await sites.start('d')];
  await expectConnected([a, b, c]);
  await only([b, c], [a]);
  await force(b);
  await b.admit(d);
  await only([a], [b, c, d]);
  await a.admit(rival, e);
  await Promise.all([b.start(), c.start(), d.start()]);
  await expectConnected([a, b, c, d, e]);
  await expect.poll(() => rival.status()).toMatchObject({ isRemoved: true });
  const numbers = (await e.status()).sites.map(({ number }) => number);
  expect(numbers.toSorted((left, right) => left - right)).toEqual([1, 2, 3, 5, (await d.group.view())?.self.number]);
  expect((await d.group.view())?.self.number).toBeGreaterThan(127);
});

test('a new home replaces the old one, which is locked out when it returns', async () => {
  await using sites = await startGroup();
  const { a, b, c } = sites;
  await expectConnected([a, b, c]);
  await a.stop();
  await force(b);
  const rebuilt = await sites.start('a');
  await rebuilt.admin.joinSite(await b.invite('a', { replace: true }));
  await expectConnected([rebuilt, b, c]);
  await only([a], [b, c]);
  await a.addKey('intruder');
  await c.start();
  await expect.poll(() => a.status()).toMatchObject({ isRemoved: true, home: 'b' });
  await expect(force(a)).rejects.toThrow('was removed from its group');
  await b.start();
  await b.addKey('ann');
  await expectUsers([rebuilt, b, c], ['ann']);
});

test('an old home cannot remove the new one', async () => {
  await using sites = await startGroup();
  const { a, b, c } = sites;
  await expectConnected([a, b, c]);
  await only([a], [b, c]);
  await expect(a.admin.removeSite({ name: 'b' })).rejects.toThrow('site c may still honor site b');
  await only([b, c], [a]);
  await force(b);
  await a.start();
  const problems = async () => {
    b.offsetMs += 1_000;
    return (await b.status()).problems.join();
  };
  await expect.poll(problems).toContain('An earlier home has removed this site');
  expect([await homeAt(b), await homeAt(c), await c.siteNames()]).toEqual(['b', 'b', ['a', 'b', 'c']]);
});

test('both homes can be restored from copies that are older than the move', async () => {
  await using sites = await startGroup();
  const { a, b, c } = sites;
  const [ann, bob] = [await a.addKey('ann'), await a.addKey('bob')];
  await expectUsers([b, c], ['ann', 'bob']);
  const [restoreA, restoreB] = [await a.backUp(), await b.backUp()];
  await revoke(a, ann);
  await a.addKey('of-a');
  await expectUsers([b, c], ['bob', 'of-a']);
  await restoreA();
  await force(b);
  await revoke(b, bob);
  await b.addKey('of-b');
  await expectUsers([c], ['of-a', 'of-b']);
  await restoreB();
  await Promise.all([a.start(), b.start()]);
  await expectUsers([a, b, c], ['of-a', 'of-b']);
  await everywhere([a, b, c], homeAt, 'b');
});
