/** Saves, commits and prunes checkpoints in the bucket `runs`, for tests that need no server. */

import { createLog } from '../../../src/base/observe/log.ts';
import type { CheckpointRule } from '../../../src/contracts/checkpoints/contract.ts';
import { CheckpointPasses } from '../../../src/features/checkpoints/passes.ts';
import type { Services } from '../../../src/server/services.ts';
import type { Checkpoints } from '../../../src/store/object/checkpoint-contract.ts';
import type { ObjectContext } from '../../../src/store/object/context.ts';
import type { ObjectStore } from '../../../src/store/object/store.ts';
import { bodyOf } from '../../support/bodies.ts';

/** A training job needs two services: it saves files, and commits them. */
export type JobStore = ObjectStore & Checkpoints;

export function jobStore({ store, checkpoints }: Pick<Services, 'store' | 'checkpoints'>): JobStore {
  return { ...store, ...checkpoints };
}

/** The last file sorts between the shards, so a deletion in either order of the keys begins with a shard. */
const fileNames = ['a', 'y', 'z', 'meta.pt'];

export function filesOf(step: number, run = 'run'): string[] {
  return fileNames.map((name) => `${run}/step-${step}/${name}`);
}

export async function putFiles(store: ObjectStore, keys: readonly string[], bytes = 10, fill = 0): Promise<void> {
  for (const key of keys)
    await store.put('runs', key, { headers: { metadata: {} }, body: bodyOf(new Uint8Array(bytes).fill(fill)) });
}

export function commitStep(
  checkpoints: Checkpoints,
  step: number,
  { run = 'run', isRollback = false, allowsSmaller = false } = {},
) {
  return checkpoints.commitCheckpoint('runs', { path: `${run}/step-${step}/`, step, isRollback, allowsSmaller });
}

/** Saves and commits each step. */
export async function saveSteps(
  store: JobStore,
  steps: readonly number[],
  { run = 'run', bytes = 10, allowsSmaller = false } = {},
) {
  for (const step of steps) {
    await putFiles(store, filesOf(step, run), bytes);
    await commitStep(store, step, { run, allowsSmaller });
  }
}

export async function putRule(store: ObjectStore, fields: Partial<CheckpointRule>): Promise<void> {
  await store.changeBucket('runs', { checkpointRules: { put: { pattern: '*/', keep: 2, graceMs: 0, ...fields } } });
}

export function checkpointPassesOf(context: ObjectContext, sliceMs = 60_000): CheckpointPasses {
  const log = createLog({ level: 'error', clock: context.clock, write: () => undefined });
  return new CheckpointPasses({ context, log, sliceMs });
}
