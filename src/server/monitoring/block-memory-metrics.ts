/** The metrics of the memory for blocks, which stores and edges both have. */
import type { BlockMemory } from '../../base/block-memory.ts';
import type { Metrics } from '../../base/observe/metrics/metrics.ts';

export function blockMemoryMetrics(metrics: Metrics, memory: BlockMemory): void {
  metrics.observed('copyset_block_memory_bytes', 'Memory for blocks that is in use, or kept for reuse.', () => [
    { value: memory.usedBytes, labels: { state: 'used' } },
    { value: memory.freeBytes, labels: { state: 'free' } },
  ]);
  const help = 'Memory for blocks that only the garbage collector has brought back, since this process started.';
  metrics.observed('copyset_block_memory_forgotten_bytes', help, () => [{ value: memory.forgottenBytes }]);
}
