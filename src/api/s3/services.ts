/**
 * The contracts on which the S3 API is built. Each has one implementation in the main thread, which data threads call
 * through messages. No call may depend on `this`, because wrappers pass the calls on as plain functions.
 */
import type { Checkpoints } from '../../store/object/checkpoint-contract.ts';
import type { LimitCalls } from '../../store/object/limits/contract.ts';
import type { ObjectStore } from '../../store/object/store.ts';
import type { Forwarder } from './forwarded-request.ts';

export type S3Services = {
  readonly store: ObjectStore;
  readonly checkpoints: Checkpoints;
  readonly limitCalls: LimitCalls;
  /** Undefined if requests must not go on to another site. */
  readonly forwarder?: Forwarder | undefined;
};
