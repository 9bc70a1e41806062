/** A process keeps these parts when it restarts its store, for example after its node was expelled. */
import { defaultS3Limits } from '../api/s3/limits.ts';
import { BlockMemory } from '../base/memory/block-memory.ts';
import type { Metrics } from '../base/observe/metrics/metrics.ts';
import { KeptVolumes } from '../store/startup/volumes/kept-volumes.ts';
import { divideMemory, type MemoryShares } from './memory-shares.ts';

export class LastingParts {
  readonly shares: MemoryShares;
  readonly memory: BlockMemory;
  /** Undefined unless `keepVolumes` was called. */
  volumes: KeptVolumes | undefined;
  #lapses = 0;

  constructor({ memoryBytes, catalog }: { readonly memoryBytes: number; readonly catalog?: string | undefined }) {
    this.shares = divideMemory(memoryBytes, defaultS3Limits, { isNode: catalog !== undefined });
    this.memory = new BlockMemory({ budgetBytes: this.shares.bodyBytes + this.shares.incomingBytes });
  }

  /** After `stopping` has aborted, the store closes its volumes, before it gives up its lease and its directory. */
  keepVolumes(stack: AsyncDisposableStack, stopping: AbortSignal): void {
    const volumes = new KeptVolumes();
    stopping.addEventListener('abort', () => void volumes.dropAll());
    stack.defer(() => volumes.dropAll());
    this.volumes = volumes;
  }

  /** Returns the function that counts a lapse. The count goes on, because the worst lapses end with a restart. */
  lapseCounter(metrics: Metrics): () => void {
    const counter = metrics.counter('copyset_lease_lapses_total', 'Times that this node renewed its lease too late.');
    counter.add(this.#lapses);
    return () => {
      this.#lapses += 1;
      counter.add();
    };
  }
}
