/**
 * Frees a member that has reached etcd's quota, although the driver stops ordinary commits earlier. etcd then refuses
 * every put, so no node has a lease and there is no coordinator. Each node therefore acts alone. The members need not
 * wait for each other, because the site serves nothing meanwhile.
 */
import type { Round } from '../../../base/jobs/runner.ts';
import type { ManagedNode } from '../managed-node.ts';
import { connectMembers } from './connection.ts';
import { answerOf } from './dependencies.ts';

const pauseMs = 5_000;
/** A member has space again below this fraction of the quota. */
const clearAlarmBelow = 0.98;

export function watchSpaceAlarm(node: ManagedNode): void {
  const { etcd } = connectMembers(node.stack, node)();
  // etcd counts the pages that a compaction has freed only after further writes, which it now refuses.
  let hasJustTrimmed = false;
  let trimmedTo = 0;
  const round: Round = async (call) => {
    const { member, disks, self, quotaBytes, log } = node;
    if (member.startedAtMs === undefined || disks.slow.some(({ client }) => client === self.client)) return;
    const status = await answerOf(etcd.status(self.client, call));
    if (status?.hasSpaceAlarm !== true) return;
    if (status.fileBytes < clearAlarmBelow * quotaBytes) return await etcd.clearSpaceAlarms(self.client, call);
    log.warn('etcd has reached its quota. This node tries to free space.', { usedBytes: status.usedBytes, quotaBytes });
    if (hasJustTrimmed || status.usedBytes < clearAlarmBelow * quotaBytes) {
      hasJustTrimmed = false;
      return await etcd.defragment(self.client, call);
    }
    // The change log is given up last, because its readers must then start again with a full comparison.
    const kv = await node.catalog(call);
    const { revision } = await kv.status(call);
    await kv.trim(revision, call);
    hasJustTrimmed = revision !== trimmedTo;
    trimmedTo = revision;
  };
  node.stack.use(node.runner.every('quota of etcd', { on: 'every-node', withOldCatalog: 'run', pauseMs }, round));
}
