/**
 * A member that stops fails the calls that other nodes are making to it, and their clients get errors. So a voter that
 * is shut down first asks all nodes to use another one. A node that misses this finds out as it does after a crash.
 */
import { deadline, systemClock } from '../../../base/clock.ts';
import { jsonOperation } from '../../rpc/rpc.ts';
import type { ManagedNode } from '../managed-node.ts';

/** The request is the client address of the member. */
const stoppingCall = jsonOperation<string, true>('site.stopping');
const askTimeoutMs = 1_000;
/** The calls that were already sent get this long to finish. */
const settleMs = 300;
/** The member has closed its port by then. A node stays with the member that it has moved to. */
const avoidMs = 3_000;

export function announceStop(node: ManagedNode): void {
  node.handle(
    stoppingCall.handle((client) => {
      node.stoppingVoter = { client, untilMs: systemClock.monotonicMs() + avoidMs };
      return true as const;
    }),
  );
  node.stack.defer(async () => {
    const { self, voters, record } = node.file;
    if (node.member.state !== 'running' || voters.length < 3) return;
    using limit = deadline(systemClock, askTimeoutMs, 'announcing the stop');
    const others = record.nodes.filter(({ name }) => name !== self.name);
    const call = { signal: limit.signal };
    await Promise.allSettled(others.map(({ address }) => node.ask(address, stoppingCall, self.client, call)));
    await systemClock.sleep(settleMs);
  });
}
