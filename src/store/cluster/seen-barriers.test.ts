import { expect, test } from 'vitest';
import { barrierKey } from '../catalog/records/lease.ts';
import { SeenBarriers } from './seen-barriers.ts';

const barrier = (id: number, revision: number) => ({ key: barrierKey, value: Uint8Array.of(id), revision });

test('a lost barrier does not count if a read that began before its commit has revealed the restart', () => {
  const seen = new SeenBarriers();
  const site = { nodes: [], settings: undefined };
  seen.beginRead();
  seen.endRead({ ...site, barrier: barrier(1, 10) });
  seen.beginRead();
  const counts = seen.watch(barrier(2, 100));
  seen.endRead({ ...site, barrier: barrier(1, 10), restarts: 1 });
  seen.beginRead();
  seen.endRead({ ...site, barrier: barrier(3, 101), restarts: 1 });
  expect([counts(2), counts(3)]).toEqual([false, true]);
});
