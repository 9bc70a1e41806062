/** A server that loads this file with `--import` answers SIGUSR2 with the number of stores that are still in memory. */
import { queryObjects } from 'node:v8';

async function report(): Promise<void> {
  // Each store has one cache, and the query collects all garbage first.
  const { MemoryCache } = await import('../../../src/store/cache/memory-cache.ts');
  process.stderr.write(`Stores in memory: ${queryObjects(MemoryCache, { format: 'count' })}\n`);
}

process.on('SIGUSR2', () => void report());
