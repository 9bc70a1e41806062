import { expect, test } from 'vitest';
import { systemClock } from '../../base/clock.ts';
import { seededRandom } from '../../base/random.ts';
import { newId, type ProcessId } from '../../contracts/storage/ids.ts';
import { SecretBox } from '../access/credentials.ts';
import { openDataKey } from '../access/data-key.ts';
import { addAccessKey } from '../catalog/access-keys.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { openClusterKeys } from './cluster-secret.ts';

const variable = ['$', '{ROOT_SECRET}'].join('');

function emptySite() {
  const random = seededRandom(1);
  const deps = { kv: new MemoryKv({ random }), clock: systemClock, random, process: newId<ProcessId>(random) };
  return { ...deps, open: (rootSecret: string) => openClusterKeys({ ...deps, durationMs: 1000, rootSecret }, {}) };
}

test('the name of a variable is no secret for a new site of nodes, but a site that has it still starts', async () => {
  const site = emptySite();
  await expect(site.open(variable)).rejects.toThrow('name of a variable');
  const dataKey = await openDataKey(site, variable);
  expect((await site.open(variable)).dataKey).toEqual(dataKey);
});

test('a site with another secret refuses the name of a variable, unless an access key depends on that', async () => {
  const site = emptySite();
  await site.open('a-real-secret');
  await expect(site.open(variable)).rejects.toThrow('name of a variable');
  const box = new SecretBox({ dataKey: undefined, rootSecret: variable });
  const key = { accessKeyId: 'JOB', encryptedSecret: box.encrypt('JOB', 'secret', site.random) };
  await addAccessKey(site.kv, { ...key, name: 'job', createdAtMs: 0, policy: '{}' });
  expect((await site.open(variable)).dataKey).toBeUndefined();
});
