/**
 * A restarted node can serve through the other voters long before its own member has caught up. If it called itself
 * ready then, a rolling upgrade would stop the next voter too early.
 */

import type { Round } from '../../../base/jobs/runner.ts';
import type { ManagedNode } from '../managed-node.ts';
import { connectMembers } from './connection.ts';
import { answerOf } from './dependencies.ts';

const pauseMs = 200;

/** Sets `node.isCatchingUp` until the member with which the process started has caught up once, or is removed. */
export function watchCatchUp(node: ManagedNode): void {
  const id = node.file.member?.id;
  if (id === undefined) return;
  node.isCatchingUp = true;
  const currentDeps = connectMembers(node.stack, node);
  const round: Round = async ({ signal }) => {
    const { etcd, cluster } = currentDeps();
    // This call includes a linearizable read, which a member answers only when it has every commit.
    const answer = await answerOf(etcd.members(node.self.client, cluster, { signal }));
    node.isCatchingUp = answer === undefined && node.file.member?.id === id;
    if (!node.isCatchingUp) void job.stop();
  };
  const job = node.stack.use(
    node.runner.every(
      'start of the member',
      { on: 'every-node', withOldCatalog: 'run', pauseMs, isUrgent: true },
      round,
    ),
  );
}
