/**
 * Limits how many bytes of large blocks are transferred at once. Transfers compete for the same processor and disks, so
 * running more of them would only use more memory. Each transfer therefore needs a permit. A stalled
 * transfer continues but loses its permit, so that a slow client or a hung disk does not hold up the others.
 *
 * On a saturated server every client looks stalled, and if all lost their permits, shares would follow connections. So
 * while several teams compete, time in which the server is too busy to read does not count against a client, and a
 * transfer that has lost its permit counts again once it uses the disks.
 */
import type { Clock } from '../clock.ts';
import { TeamQueue } from '../teams/team-queue.ts';
import type { CallOptions } from './abort.ts';
import type { BodyMemory, Reservation } from './memory-budget.ts';
import { noPermit, type Permit } from './semaphore.ts';

/** What a transfer is waiting for. `network` means a volume in a storage engine, such as S3. */
export type WaitReason = 'client' | 'disks' | 'network';

export type TransferPermit = Permit & {
  /** Declares what the transfer waits for next, and restarts the permit's timeout. */
  waitFor(reason: WaitReason): void;
};

export type TransferPermits = {
  /** Whether a transfer of this size is large enough to need a permit. */
  isNeededFor(bytes: number): boolean;
  /** Waits for a permit. The team whose permits have the fewest bytes goes next. */
  take(bytes: number, options: PermitRequest): Promise<TransferPermit>;
};

type PermitRequest = CallOptions & {
  /** Undefined for the server's own work, which counts as one more team. */
  readonly team?: string | undefined;
  /** What the transfer waits for first. */
  readonly waitsFor: WaitReason;
  /**
   * The number of volumes over which such transfers are spread. The capacity then applies to each volume, so that all
   * of them can work at once, and even a small transfer takes a permit.
   */
  readonly volumes?: number | undefined;
};

export type PermitLimits = {
  /** The maximum total size of all transfers that hold a permit. A transfer that is larger than this runs alone. */
  readonly capacityBytes: number;
  /** Transfers of fewer bytes than this need no permit. */
  readonly minBytes: number;
  /** How long a transfer may wait for each reason before its permit is released for other transfers. */
  readonly timeoutMs: Readonly<Record<WaitReason, number>>;
};

export const noTransferPermit: TransferPermit = { ...noPermit, waitFor: () => undefined };

/** Imposes no limit. It is meant for callers that have reserved all their memory in advance. */
export const unlimitedPermits: TransferPermits = { isNeededFor: () => false, take: async () => noTransferPermit };

/** Teams compete until one of them has had this many permits in a row. */
const contestPermits = 16;
/** While teams compete, a client's timeout is this many timers in a row. Each runs late if the server is busy. */
const clientChecks = 25;

export function newTransferPermits(
  { capacityBytes, minBytes, timeoutMs }: PermitLimits,
  clock: Clock,
): TransferPermits {
  let latestTeam: string | undefined;
  let permitsInRow = contestPermits;
  const isContested = () => permitsInRow < contestPermits;
  const queue: TeamQueue = new TeamQueue((team, bytes) => {
    const ownBytes = queue.heldBy(team);
    // A team with few connections pauses between its requests, and a busy one must not fill each of those gaps.
    if (isContested() && ownBytes > 0 && ownBytes + bytes > capacityBytes / 2) return false;
    // A team below its share starts at once, because the transfers of the others may be stalled.
    const teams = queue.holders + (ownBytes === 0 ? 1 : 0);
    return queue.held + bytes <= capacityBytes || ownBytes + bytes <= capacityBytes / teams;
  });
  const isNeededFor = (bytes: number) => bytes >= minBytes;
  return {
    isNeededFor,
    take: async (bytes, { team, waitsFor, volumes, signal }) => {
      if (volumes === undefined && !isNeededFor(bytes)) return noTransferPermit;
      const weight = Math.min(Math.ceil(Math.max(bytes, minBytes) / (volumes ?? 1)), capacityBytes);
      await queue.take(team ?? '', weight, { signal });
      permitsInRow = team !== undefined && team !== (latestTeam ?? team) ? 0 : permitsInRow + 1;
      latestTeam = team ?? latestTeam;
      const permit = permitOf({ queue, team: team ?? '', weight, isContested: isContested(), timeoutMs, clock });
      permit.waitFor(waitsFor);
      return permit;
    },
  };
}

/** A weight that a team has taken from the queue. */
type Taken = Pick<PermitLimits, 'timeoutMs'> & {
  readonly queue: TeamQueue;
  readonly team: string;
  readonly weight: number;
  readonly isContested: boolean;
  readonly clock: Clock;
};

function permitOf({ queue, team, weight, isContested, timeoutMs, clock }: Taken): TransferPermit {
  let state: 'held' | 'lost' | 'ended' = 'held';
  let cancel: (() => void) | undefined;
  const giveBack = (next: 'lost' | 'ended') => {
    cancel?.();
    if (state === 'held') queue.release(team, weight);
    state = next;
  };
  const loseAfter = (checks: number, everyMs: number) => {
    cancel = clock.timer(everyMs, () => (checks > 1 ? loseAfter(checks - 1, everyMs) : giveBack('lost')));
  };
  const waitFor = (reason: WaitReason) => {
    cancel?.();
    if (state === 'lost' && isContested && reason === 'disks') {
      queue.add(team, weight);
      state = 'held';
    }
    const checks = isContested && reason === 'client' ? clientChecks : 1;
    if (state === 'held') loseAfter(checks, timeoutMs[reason] / checks);
  };
  const release = () => giveBack('ended');
  return { waitFor, release, [Symbol.dispose]: release };
}

type MemoryRequest = PermitRequest & {
  /** Set if nothing was sent or received yet, so that the request can still be rejected with `busy`. */
  readonly isFirst: boolean;
};

/** A memory reservation for part of a body, together with the permit to transfer that part. */
export type BodyPermit = TransferPermit & Reservation;

/** Acquires memory and then a permit for the bytes of a body. They are released together. */
export async function acquireMemory(
  { memory, permits }: { readonly memory: BodyMemory; readonly permits: TransferPermits },
  bytes: number,
  { waitsFor, volumes, isFirst, signal }: MemoryRequest,
): Promise<BodyPermit> {
  const wanted = Math.min(bytes, memory.maxBytes);
  const held =
    memory.tryAcquire(wanted) ??
    (await (isFirst ? memory.acquire(wanted, { signal }) : memory.acquireMore(wanted, { signal })));
  if (volumes === undefined && !permits.isNeededFor(wanted)) return { ...held, waitFor: () => undefined };
  try {
    return combinePermits(held, await permits.take(wanted, { team: memory.team, waitsFor, volumes, signal }));
  } catch (error) {
    held.release();
    throw error;
  }
}

function combinePermits(held: Reservation, permit: TransferPermit): BodyPermit {
  const release = () => {
    permit.release();
    held.release();
  };
  return { ...held, waitFor: (other) => permit.waitFor(other), release, [Symbol.dispose]: release };
}
