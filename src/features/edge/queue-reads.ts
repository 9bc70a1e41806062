/**
 * The loaders of one machine begin hundreds of reads at once, and the site has to decide each. Forwarded together, they
 * would each need a new connection, and exceed the limits at both ends. So the reads of a client take turns. A turn
 * ends with the head of the reply, so it does not limit the number of running downloads.
 */
import { shareOf } from '../../base/async/fair-shares.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { type Clock, deadline } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { getOrCreate } from '../../base/memoize.ts';
import type { Forward } from '../../store/object/forwarded-request.ts';

/** A node always accepts 128 requests, and 32 connections for each member, which needs 13 for other calls. */
export const readTurns = { ofSingleEdge: 64, ofMember: 16 } as const;
const maxWaiting = 2_048;
/** Most clients give up after a minute, and should get an answer before. */
const maxWaitMs = 30_000;
/** A reply can take long, for example at a mirror. Such a request passes its turn on. */
const maxTurnMs = 2_000;

/** The result rejects a read with `busy` if its client's queue is full, or if its turn does not come in time. */
export function queueReads(forward: Forward, turns: number, clock: Clock): Forward {
  const queues = new Map<string, Semaphore>();
  return async (request, body, options = {}) => {
    const isRead = (request.method === 'GET' || request.method === 'HEAD') && (options.body ?? 'none') === 'none';
    if (!isRead) return await forward(request, body, options);
    const client = shareOf({ team: options.team, address: request.clientAddress });
    const queue = getOrCreate(queues, client, () => new Semaphore('reads of one client', turns, maxWaiting));
    using held = new DisposableStack();
    held.defer(() => {
      if (queues.get(client)?.inUse === 0) queues.delete(client);
    });
    const limit = held.use(deadline(clock, maxWaitMs, 'waiting for a turn', options));
    const turn = held.use(await queue.acquire(1, { signal: limit.signal }).catch(timeoutAsBusy));
    held.defer(clock.timer(maxTurnMs, turn.release));
    return await forward(request, body, options);
  };
}

function timeoutAsBusy(cause: unknown): never {
  if (!isCopysetError(cause, 'timeout')) throw cause;
  throw new CopysetError('busy', "too many reads are waiting for the edge's upstream", { cause });
}
