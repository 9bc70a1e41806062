/** Replacing the root key in a group, against a thief who has a copy of a site's catalog and the old root key. */
import { expect, test } from 'vitest';
import { MemorySite, startGroup } from '../../../../test/support/memory-site.ts';
import { connectsAs, stealSecrets } from '../../../../test/support/stolen-secrets.ts';
import { systemRandom as random } from '../../../base/random.ts';
import { SecretBox } from '../../../store/access/credentials.ts';
import { beginReplacement, readDataKey, readReplacement } from '../../../store/access/data-key.ts';
import { addAccessKey, changeAccessKey, listAccessKeys } from '../../../store/catalog/access-keys.ts';
import { parseInvitation, printInvitation } from './invitation.ts';
import { findRoute, invitationKey } from './pair-keys.ts';

const newSecret = 'the-secret-that-the-thief-lacks';
const allow = (Action: string) => JSON.stringify({ Statement: { Effect: 'Allow', Action, Resource: '*' } });
const secretOf = (site: MemorySite) => site.account.key.secretAccessKey;
const states = async (site: MemorySite) => (await site.status()).sites.map(({ state }) => state);

/** Does what the command does, and stops the site. */
async function begin(site: MemorySite, { keepsAdminKeys = false } = {}): Promise<void> {
  const secrets = { runningSecret: secretOf(site), rootSecret: newSecret };
  const dataKey = await readDataKey(site.kv, secrets.runningSecret);
  await beginReplacement({ kv: site.kv, random }, { ...secrets, dataKey, keepsAdminKeys });
  site.storedKey = { ...site.storedKey, secretAccessKey: newSecret };
  await site.stop();
}

async function replace(...sites: readonly MemorySite[]): Promise<void> {
  for (const site of sites) await begin(site).then(() => site.start());
}

async function boxOf(site: MemorySite): Promise<SecretBox> {
  return new SecretBox({ dataKey: await readDataKey(site.kv, secretOf(site)), rootSecret: secretOf(site) });
}

async function addRole(site: MemorySite): Promise<void> {
  const [id, policy] = ['role:trainer', allow('s3:*')];
  const encryptedSecret = (await boxOf(site)).encrypt(id, `secret of ${id}`, random);
  await addAccessKey(site.group.keyCatalog, { accessKeyId: id, name: id, createdAtMs: 0, policy, encryptedSecret });
}

test('the sites stay in their group, and the stolen keys of one open none of them', async () => {
  await using group = await startGroup();
  const { a, b, c } = group;
  const stolen = await stealSecrets(b.kv, secretOf(b));
  const routes = ['a', 'c'].map((name) => stolen.group && findRoute(stolen.group, name));
  expect(await Promise.all(routes.map(connectsAs))).toEqual([true, true]);

  await replace(c, a);
  await expect.poll(async () => (await b.status()).problems.join()).toContain('copyset key replace-root');
  await replace(b);
  expect(await Promise.all(routes.map(connectsAs))).toEqual([false, false]);
  await a.addKey('ann', allow('s3:*'));
  const late = await group.start('late');
  await a.admit(late);
  for (const site of [a, b, c, late]) {
    await expect.poll(() => site.users()).toEqual(['ann']);
    await expect.poll(() => states(site)).not.toContain('connecting');
    await expect.poll(async () => (await site.status()).problems).toEqual([]);
    expect([secretOf(site), site.storedKey.secretAccessKey]).toEqual([newSecret, newSecret]);
  }
});

test("the home's stolen secret gives no invitation, and so not the new root key", async () => {
  await using a = await MemorySite.start('a');
  await using thief = await MemorySite.start('thief');
  const open = await a.invite('b');
  const stolen = await stealSecrets(a.kv, secretOf(a));
  await replace(a);
  await expect(thief.admin.joinSite(open)).rejects.toThrow('does not know this invitation');
  // The id of a later invitation can be seen on the network.
  const later = parseInvitation((await a.invite('b')).invitation);
  const forged = printInvitation({ ...later, key: stolen.group ? invitationKey(stolen.group, later.id) : later.key });
  await expect(thief.admin.joinSite({ invitation: forged })).rejects.toThrow('does not know this invitation');
});

test('a removed site does not learn the new root key or later access keys', async () => {
  await using group = await startGroup();
  const { a, b, c } = group;
  const stolen = await stealSecrets(c.kv, secretOf(c));
  await c.stop();
  await a.admin.removeSite({ name: 'c' });
  await replace(a, b);
  await a.addKey('ann', allow('s3:*'));
  await expect.poll(() => b.users()).toEqual(['ann']);
  await c.start();
  for (const name of ['a', 'b']) expect(await connectsAs(stolen.group && findRoute(stolen.group, name))).toBe(false);
  expect([await c.users(), secretOf(c)]).toEqual([[], expect.not.stringContaining(newSecret)]);
});

test('full administrators are disabled at each site as soon as it has the new root key', async () => {
  await using group = await startGroup();
  const { a, b, c } = group;
  await Promise.all([a.addKey('boss', allow('admin:*')), a.addKey('viewer', allow('admin:ReadOnly'))]);
  for (const site of [b, c]) await expect.poll(() => site.users()).toEqual(['boss', 'viewer']);
  await replace(b);
  expect([await a.users(), await b.users()]).toEqual([['boss', 'viewer'], ['viewer']]);
  await begin(c, { keepsAdminKeys: true });
  await c.start();
  expect(await c.users()).toEqual(['boss', 'viewer']);
  await replace(a);
  await expect.poll(() => c.users()).toEqual(['viewer']);
});

test('an administrator that is enabled at the home afterwards works at every site', async () => {
  await using group = await startGroup();
  const { a, b, c } = group;
  const boss = await a.addKey('boss', allow('admin:*'));
  for (const site of [b, c]) await expect.poll(() => site.users()).toEqual(['boss']);
  await replace(b, a);
  await changeAccessKey(a.group.keyCatalog, boss, { isDisabled: false });
  await replace(c);
  for (const site of [a, b, c]) await expect.poll(() => site.users()).toEqual(['boss']);
});

test('a start that fails at any commit is completed by the next one', async () => {
  for (let failsAt = 1; ; failsAt++) {
    await using site = await MemorySite.start('a');
    await site.invite('b');
    await Promise.all([site.addKey('ann', allow('s3:*')), site.addKey('boss', allow('admin:*')), addRole(site)]);
    const stolen = await stealSecrets(site.kv, secretOf(site));
    await begin(site);
    let commits = 0;
    site.refuses = () => ++commits >= failsAt;
    await site.start().catch(() => undefined);
    await site.stop();
    site.refuses = () => false;
    const wasComplete = (await readReplacement(site.kv)) === undefined;
    await site.start();

    // The role is missing because it has another secret now.
    expect(await site.users(), `after a failure at commit ${failsAt}`).toEqual(['ann']);
    const old = new SecretBox({ dataKey: stolen.dataKey, rootSecret: '' });
    const keys = await listAccessKeys(site.kv);
    expect(keys.filter((key) => old.canDecrypt(key.accessKeyId, key.encryptedSecret))).toEqual([]);
    expect((await stealSecrets(site.kv, newSecret)).group?.secrets.secretAccessKey).toBe(newSecret);
    expect([secretOf(site), await readReplacement(site.kv)]).toEqual([newSecret, undefined]);
    if (wasComplete) return expect(failsAt).toBeGreaterThan(8);
  }
});
