import { expect, test } from 'vitest';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { copiesRuleOf } from '../../replica/core/default-copies.ts';
import type { Host } from '../feature.ts';
import { startMoreCopies } from './more-copies.ts';

test('a store of an earlier release keeps its one copy, and is told what to change', async () => {
  const memory = await startMemoryStorage({ volumes: 4, bucketDefaults: { copies: 1, writeQuorum: 1 } });
  await memory.store.createBucket('models');
  const store = { copies: 1 } as Host['store'];
  const messagesWith = async (replicas: number | undefined) => {
    const { source, copies } = copiesRuleOf(store, replicas);
    const bucketDefaults = { ...memory.context.bucketDefaults, copies };
    const storage = { ...memory, context: { ...memory.context, bucketDefaults, copiesSource: source } };
    // Without a runner, this would throw if it started the job that raises the numbers.
    const { issues = [] } = await startMoreCopies({ storage, store } as unknown as Host).report([], {});
    return issues.map(({ message }) => message);
  };
  const ofBucket = expect.stringContaining('`copyset bucket placement models --copies 3`');
  expect(await messagesWith(undefined)).toEqual([expect.stringContaining('Set the option `replicas` to 3'), ofBucket]);
  expect(await messagesWith(3)).toEqual([ofBucket]);
  expect(await messagesWith(1)).toEqual([]);
});
