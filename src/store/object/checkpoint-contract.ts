/**
 * The calls about the checkpoints of training jobs, which features/checkpoints implements. The errors and options of
 * store.ts apply.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { CheckpointCalls } from '../../contracts/checkpoints/contract.ts';
import type { Attributed } from '../../contracts/s3/notifications.ts';
import type { Charged, NewObject, WriteCondition } from './store.ts';

/** A commit of a checkpoint is an object, so it can be fenced and encrypted like one. */
export type CommitOptions = CallOptions &
  Charged &
  Attributed &
  Pick<WriteCondition, 'fence'> &
  Pick<NewObject, 'encryption'>;

export type Checkpoints = CheckpointCalls<CallOptions & Charged, CommitOptions>;
