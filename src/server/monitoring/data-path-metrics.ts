/** The metrics of the data path (docs/design/data-path.md), for stores and edges. */

import type { Metrics } from '../../base/observe/metrics/metrics.ts';
import type { ObjectContext } from '../../store/object/context.ts';

export function memoryMetrics(metrics: Metrics, { memory, blockMemory }: ObjectContext): void {
  metrics.observed('copyset_memory_used_bytes', 'Bytes of bodies and blocks in memory.', () => [
    { value: memory.inUse },
  ]);
  metrics.observed('copyset_memory_limit_bytes', 'The memory budget for bodies and blocks.', () => [
    { value: memory.capacity },
  ]);
  metrics.observed('copyset_memory_waiting_requests', 'Requests that are waiting for memory.', () => [
    { value: memory.waiting },
  ]);
  metrics.observed('copyset_block_memory_bytes', 'Memory for blocks that is in use, or kept for reuse.', () => [
    { value: blockMemory.usedBytes, labels: { state: 'used' } },
    { value: blockMemory.freeBytes, labels: { state: 'free' } },
  ]);
  const help = 'Memory for blocks that only the garbage collector has brought back, since this process started.';
  metrics.observed('copyset_block_memory_forgotten_bytes', help, () => [{ value: blockMemory.forgottenBytes }]);
}

export function threadFailureCounter(metrics: Metrics): () => void {
  const counter = metrics.counter('copyset_data_thread_failures_total', 'Data threads that ended unexpectedly.');
  // An alert notices the first failure only if the series existed before it.
  counter.add(0);
  return () => counter.add();
}
