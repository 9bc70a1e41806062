import { expect, test } from 'vitest';
import { startGroup } from '../../../../test/support/memory-site.ts';
import { readDataKey } from '../../../store/access/data-key.ts';
import type { GroupDependencies } from './dependencies.ts';
import { GroupRecords } from './group-records.ts';
import { findRoute } from './pair-keys.ts';

test('the key for another site is derived once, however often the group is read', async () => {
  await using group = await startGroup();
  for (const { kv, account } of [group.a, group.b]) {
    const dataKey = await readDataKey(kv, account.key.secretAccessKey);
    const deps: Pick<GroupDependencies, 'kv' | 'dataKey'> = { kv, dataKey };
    const records = new GroupRecords(deps as GroupDependencies);
    const keyForC = async () => findRoute(await records.require({}), 'c')?.key;
    expect(await keyForC()).toBeDefined();
    expect(await keyForC()).toBe(await keyForC());
  }
});
