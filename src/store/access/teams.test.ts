import { expect, test } from 'vitest';
import { seededRandom } from '../../base/random.ts';
import { parseKeyPolicy } from '../../contracts/policy/policy.ts';
import { addAccessKey } from '../catalog/access-keys.ts';
import { changeTeamLimits } from '../catalog/team-limits.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { catalogKeys, SecretBox, storeCredentials, teamOf } from './credentials.ts';

const text = JSON.stringify({ Statement: [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }] });
const policy = parseKeyPolicy(text);
const named = (name: string) => ({ accessKeyId: name, arn: name, name, policy, trust: undefined });
const limits = { requests: 5 };

test('a key has the team and the limits of its topmost parent', () => {
  const users = [named('job'), named('project'), { ...named('lab'), limits }] as const;
  expect(teamOf({ kind: 'user', accessKeyId: 'job', users })).toEqual({ team: 'user:lab', limits });
});

test('a session with several roles counts for the first by name', () => {
  const roles = [named('b'), { ...named('a'), limits }, named('c')] as const;
  expect(teamOf({ kind: 'role', accessKeyId: 'role:b,a,c/ann', roles })).toEqual({ team: 'role:a', limits });
});

test('changed limits reach a child key whose credentials are cached', async () => {
  const random = seededRandom(1);
  const kv = new MemoryKv({ random });
  const root = { accessKeyId: 'ROOT', secretAccessKey: 'secret of root' };
  const box = new SecretBox({ dataKey: undefined, rootSecret: root.secretAccessKey });
  for (const { name, parent } of [{ name: 'lab' }, { name: 'job', parent: 'lab' }]) {
    const encryptedSecret = box.encrypt(name, 'secret', random);
    await addAccessKey(kv, { accessKeyId: name, name, parent, policy: text, createdAtMs: 0, encryptedSecret });
  }
  const credentials = storeCredentials({ root, accountId: '0', dataKey: undefined, keys: catalogKeys(kv) });
  for (const wanted of [undefined, limits, { requests: 6 }, undefined]) {
    await changeTeamLimits(kv, 'lab', () => wanted, {});
    const found = await credentials.find('job');
    expect(found && teamOf(found.identity)).toEqual({ team: 'user:lab', limits: wanted });
  }
});
