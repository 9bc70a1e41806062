/**
 * Holds a queue or a cache that a whole thread shares. A constant would do in production, but the processes of a
 * simulation (test/virtual) share their modules, and one that is killed would block the queue for all others.
 */
export function perThread<T>(create: () => T): () => T {
  const values = new Map<number, T>();
  return () => values.getOrInsertComputed(process.pid, create);
}
