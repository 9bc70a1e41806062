/** Saves and prunes checkpoints in the bucket `runs`, for tests that call the object API. */
import type { CheckpointRule } from '../../../src/base/checkpoints/contract.ts';
import { createLog } from '../../../src/base/observe/log.ts';
import { CheckpointPasses } from '../../../src/features/checkpoints/passes.ts';
import type { LifecycleOptions } from '../../../src/store/maintenance/lifecycle.ts';
import type { ObjectStore } from '../../../src/store/object/store.ts';
import { bodyOf } from '../../support/bodies.ts';

/** The last file sorts between the shards, so a deletion in either order of the keys begins with a shard. */
const fileNames = ['a', 'y', 'z', 'done'];

export function filesOf(step: number, run = 'run'): string[] {
  return fileNames.map((name) => `${run}/step-${step}/${name}`);
}

export async function putFiles(store: ObjectStore, keys: readonly string[], bytes = 10, fill = 0): Promise<void> {
  for (const key of keys)
    await store.put('runs', key, { headers: { metadata: {} }, body: bodyOf(new Uint8Array(bytes).fill(fill)) });
}

export async function putRule(store: ObjectStore, fields: Partial<CheckpointRule>): Promise<void> {
  const put = { pattern: '*/step-{step}/', lastFile: 'done', keep: 1, graceMs: 0, ...fields };
  await store.changeBucket('runs', { checkpointRules: { put } });
}

export function checkpointPassesOf(context: LifecycleOptions['context'], sliceMs = 60_000): CheckpointPasses {
  const log = createLog({ level: 'error', clock: context.clock, write: () => undefined });
  return new CheckpointPasses({ context, log, sliceMs });
}
