import { expect, test } from 'vitest';
import { countingReads } from '../../../test/support/read-counter.ts';
import { seededRandom } from '../../base/random.ts';
import { withCommit } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { addAccessKey, listAccessKeys, listRoles, roleId } from './access-keys.ts';
import { changeTeamLimits, findOldestKey } from './team-limits.ts';

async function teamWithKeys(count: number) {
  const kv = new MemoryKv({ random: seededRandom(1) });
  const key = { name: 'lab', encryptedSecret: new Uint8Array(), policy: '{}' };
  for (let at = 0; at < count; at++) await addAccessKey(kv, { ...key, accessKeyId: `KEY${at}`, createdAtMs: at });
  return { kv, stored: async () => (await listAccessKeys(kv)).map(({ limits }) => limits) };
}

test('a change reaches more keys than fit into one commit', async () => {
  const { kv, stored } = await teamWithKeys(300);
  await changeTeamLimits(kv, 'lab', () => ({ requests: 5 }), {});
  expect(await stored()).toEqual(Array(300).fill({ requests: 5 }));
});

test.each([0, 1, 2])('all keys get both changes if one overtakes the other after %i commits', async (commits) => {
  const { kv, stored } = await teamWithKeys(3);
  let count = 0;
  const slow = withCommit(kv, async (commit) => {
    if (count++ === commits) await changeTeamLimits(kv, 'lab', (old) => ({ ...old, readBytes: 7 }), {});
    return kv.commit(commit);
  });
  await changeTeamLimits(slow, 'lab', (old) => ({ ...old, requests: 5 }), {});
  expect(await stored()).toEqual(Array(3).fill({ requests: 5, readBytes: 7 }));
});

test('the next change completes an interrupted one', async () => {
  const { kv, stored } = await teamWithKeys(3);
  let count = 0;
  const failing = withCommit(kv, (commit) => (count++ < 2 ? kv.commit(commit) : Promise.reject(new Error('stopped'))));
  await expect(changeTeamLimits(failing, 'lab', () => ({ requests: 5 }), {})).rejects.toThrow('stopped');
  await changeTeamLimits(kv, 'lab', (old) => old, {});
  expect(await stored()).toEqual(Array(3).fill({ requests: 5 }));
});

test('searches that arrive together share one scan, and a later one sees what was added since', async () => {
  const { kv, costOf } = countingReads((await teamWithKeys(300)).kv);
  const search = async (name: string) => (await findOldestKey(kv, name, {}))?.accessKeyId;
  const names = ['lab', ...Array.from({ length: 63 }, (_, at) => `team-${at}`)];
  const cost = await costOf(async () => expect((await Promise.all(names.map(search))).join('')).toBe('KEY0'));
  expect(cost.entries).toBe(300);
  const key = { name: 'team-1', encryptedSecret: new Uint8Array(), policy: '{}', createdAtMs: 0 };
  await addAccessKey(kv, { ...key, accessKeyId: 'NEW' });
  expect(await search('team-1')).toBe('NEW');
});

test('the list of roles reads no access key', async () => {
  const { kv, costOf } = countingReads((await teamWithKeys(300)).kv);
  const id = roleId('reader');
  await addAccessKey(kv, {
    accessKeyId: id,
    name: id,
    encryptedSecret: new Uint8Array(),
    policy: '{}',
    createdAtMs: 0,
  });
  const cost = await costOf(async () => expect(await listRoles(kv, {})).toMatchObject([{ accessKeyId: id }]));
  expect(cost.entries).toBe(1);
});
