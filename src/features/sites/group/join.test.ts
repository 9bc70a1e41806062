import { describe, expect, test } from 'vitest';
import { MemorySite } from '../../../../test/support/memory-site.ts';
import { equalBytes } from '../../../base/bytes.ts';
import { readDataKey } from '../../../store/access/data-key.ts';
import { addAccessKey, findAccessKey, removeAccessKey } from '../../../store/catalog/access-keys.ts';
import { groupKey } from '../../../store/catalog/records/group.ts';

const revisionsOf = (...sites: readonly MemorySite[]) =>
  Promise.all(sites.map(async ({ kv }) => (await kv.status()).revision));

async function expectRefusal(home: MemorySite, site: MemorySite, given: { invitation: string }, message: string) {
  const [revisions, { account }] = [await revisionsOf(home, site), site];
  await expect(site.admin.joinSite(given)).rejects.toThrow(message);
  expect(await revisionsOf(home, site), 'the revisions of both catalogs').toEqual(revisions);
  expect(site.account).toBe(account);
}

test("a site takes over the group's account, and both sides get each other's keys", async () => {
  await using a = await MemorySite.start('a');
  await using b = await MemorySite.start('b');
  await Promise.all([a.addKey('ann'), b.addKey('bob')]);
  const joined = await b.admin.joinSite(await a.invite('b'));
  expect(joined).toMatchObject({ self: 'b', home: 'a', tookRootKey: true, problems: [] });
  expect(joined.sites).toMatchObject([{ number: 1, state: 'connected' }, { number: 2 }]);
  expect([b.account, b.storedKey]).toEqual([a.account, a.account.key]);

  await b.stop();
  await b.start();
  expect(b.account).toEqual(a.account);
  for (const site of [a, b]) expect(await site.users()).toEqual(['ann', 'bob']);
});

describe('nothing changes on either side', () => {
  test('if the invitation is damaged, expired, withdrawn, used, or of a group that no longer exists', async () => {
    await using a = await MemorySite.start('a');
    await using b = await MemorySite.start('b');
    await using c = await MemorySite.start('c');
    const first = await a.invite('b');
    await expectRefusal(a, b, { invitation: first.invitation.slice(0, -3) }, 'not a complete invitation');
    a.offsetMs = 3_600_000;
    await expectRefusal(a, b, first, 'The invitation expired at');
    a.offsetMs = 0;
    await a.admin.removeSite({ name: 'b' });
    await expectRefusal(a, b, first, 'was withdrawn');

    const second = await a.invite('b');
    await b.admin.joinSite(second);
    await expectRefusal(a, c, second, 'was already used');
    await expectRefusal(a, b, await a.invite('c'), 'in a group already');
    await b.admin.leaveGroup({});
    await expectRefusal(a, b, second, 'was already used');

    const third = await a.invite('c');
    a.port = Number((await a.status()).sites[0]?.addresses[0]?.split(':')[1]);
    await a.admin.leaveGroup({});
    await expectRefusal(a, c, third, 'Check that site a runs');
    await a.invite('c');
    await expectRefusal(a, c, third, 'does not know this invitation');
  });

  test('if the configured root key, a user name or a policy does not fit', async () => {
    await using a = await MemorySite.start('a');
    await a.addKey('ann');
    const invited = await a.invite('b');
    await using key = await MemorySite.start('b', { rootKey: { ...a.account.key, secretAccessKey: 'another one' } });
    await expectRefusal(a, key, invited, `root-access-key-id ${a.account.key.accessKeyId}`);

    await using b = await MemorySite.start('b', { rootKey: a.account.key });
    const colliding = await b.addKey('ann');
    const twin = { ...(await findAccessKey(b.kv, colliding, {})).record, name: 'other', createdAtMs: 1 };
    await addAccessKey(a.kv, twin);
    await expectRefusal(a, b, invited, `have an access key ${colliding}`);
    await removeAccessKey(a.kv, colliding);
    await expectRefusal(a, b, invited, 'these user names: ann');
    await removeAccessKey(b.kv, colliding);
    const stale = await b.addKey('bob', `arn:aws:iam::${b.account.accountId}:user/bob`);
    await expectRefusal(a, b, invited, `name the old one: access key ${stale}`);
    await removeAccessKey(b.kv, stale);
    expect(await b.admin.joinSite(invited)).toMatchObject({ tookRootKey: false });
  });
});

test('an interrupted join can be repeated, but only by the same site', async () => {
  await using a = await MemorySite.start('a');
  await using b = await MemorySite.start('b');
  await using thief = await MemorySite.start('thief');
  await b.addKey('bob');
  const invited = await a.invite('b');
  b.refuses = ({ put = [] }) => put.some(({ key }) => equalBytes(key, groupKey));
  await expect(b.admin.joinSite(invited)).rejects.toThrow('the catalog has failed');
  await expect(thief.admin.joinSite(invited)).rejects.toThrow('was already used');

  // The second attempt ends after the commit that makes the site a member, before the root key is replaced.
  b.refuses = ({ put = [] }) => put.some(({ key }) => key[0] === 'Y'.charCodeAt(0));
  await expect(b.admin.joinSite(invited)).rejects.toThrow('the catalog has failed');
  await b.stop();
  b.refuses = () => false;
  await b.start();
  expect(b.account).toEqual(a.account);
  expect((await b.admin.joinSite(invited)).sites).toMatchObject([{ name: 'a' }, { name: 'b', number: 2 }]);
  expect(await a.users()).toEqual(['bob']);
});

test('a site that changes groups without a restart can open its data key with its stored root key', async () => {
  await using a = await MemorySite.start('a');
  await using other = await MemorySite.start('other');
  await using b = await MemorySite.start('b');
  await a.admit(b);
  await b.admin.leaveGroup({});
  await other.admit(b);
  // A crash could have left the first group's root key in the file.
  for (const { account } of [a, other]) expect(await readDataKey(b.kv, account.key.secretAccessKey)).toBeDefined();
});

test('a joining site brings no key that a group may have revoked', async () => {
  await using a = await MemorySite.start('a');
  await using b = await MemorySite.start('b', { rootKey: a.account.key });
  await using other = await MemorySite.start('other', { rootKey: a.account.key });
  const [bob] = await Promise.all([b.addKey('bob'), a.addKey('ann')]);
  const restore = await b.backUp();
  await a.admit(b);
  await removeAccessKey(a.group.keyCatalog, bob);
  await restore();
  await b.start();
  await b.admin.joinSite(await a.invite('b', { replace: true }));
  expect([await a.users(), await b.users()]).toEqual([['ann'], ['ann']]);

  await b.admin.leaveGroup({});
  await other.admit(b);
  expect([await other.users(), await b.users()]).toEqual([[], []]);
});
