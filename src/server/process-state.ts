/** A process keeps this state when it restarts its store, for example after its node was expelled. */

import { defaultS3Limits } from '../api/s3/limits.ts';
import { BlockMemory } from '../base/memory/block-memory.ts';
import { LastingState } from '../store/runtime/open-store.ts';
import { divideMemory, type MemoryShares } from './memory-shares.ts';

export class ProcessState {
  readonly shares: MemoryShares;
  readonly memory: BlockMemory;
  readonly store = new LastingState();

  constructor({ memoryBytes, catalog }: { readonly memoryBytes: number; readonly catalog?: string | undefined }) {
    this.shares = divideMemory(memoryBytes, defaultS3Limits, { isNode: catalog !== undefined });
    this.memory = new BlockMemory({ budgetBytes: this.shares.bodyBytes + this.shares.incomingBytes });
  }
}
