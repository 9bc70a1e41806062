/**
 * Limits how many bytes of large blocks are transferred at once. Transfers compete for the same processor and disks, so
 * running more of them would only use more memory. Each transfer therefore needs a permit, which is called a turn. A
 * stalled transfer continues but loses its turn, so that a slow client or a hung disk does not hold up the others.
 *
 * On a saturated server every client looks stalled, and if all lost their turns, shares would follow connections. So
 * while several teams take turns, time in which the server is too busy to read does not count against a client, and a
 * transfer that has lost its turn counts again once it uses the disks.
 */
import type { Clock } from '../clock.ts';
import type { CallOptions } from './abort.ts';
import type { BodyMemory, Reservation } from './memory-budget.ts';
import { noPermit, type Permit } from './semaphore.ts';
import { TeamQueue } from './team-queue.ts';

/** What a transfer is waiting for. `network` means a volume in a storage engine, such as S3. */
export type WaitReason = 'client' | 'disks' | 'network';

export type Turn = Permit & {
  /** Declares what the transfer waits for next, and restarts the turn's timeout. */
  waitFor(reason: WaitReason): void;
};

export type Turns = {
  /** Whether a transfer of this size is large enough to need a turn. */
  isNeededFor(bytes: number): boolean;
  /** Waits for a turn. The team whose turns have the fewest bytes goes next. */
  take(bytes: number, options: TurnRequest): Promise<Turn>;
};

type TurnRequest = CallOptions & {
  /** Undefined for the server's own work, which counts as one more team. */
  readonly team?: string | undefined;
  /** What the transfer waits for first. */
  readonly waitsFor: WaitReason;
  /**
   * The number of volumes over which such transfers are spread. The capacity then applies to each volume, so that all
   * of them can work at once, and even a small transfer takes a turn.
   */
  readonly volumes?: number | undefined;
};

export type TurnLimits = {
  /** The maximum total size of all transfers that hold a turn. A transfer that is larger than this runs alone. */
  readonly capacityBytes: number;
  /** Transfers of fewer bytes than this need no turn. */
  readonly minBytes: number;
  /** How long a transfer may wait for each reason before its turn is released for other transfers. */
  readonly timeoutMs: Readonly<Record<WaitReason, number>>;
};

export const noTurn: Turn = { ...noPermit, waitFor: () => undefined };

/** Imposes no limit. It is meant for callers that have reserved all their memory in advance. */
export const unlimitedTurns: Turns = { isNeededFor: () => false, take: async () => noTurn };

/** Teams compete until one of them has had this many turns in a row. */
const contestTurns = 16;
/** While teams compete, a client's timeout is this many timers in a row. Each runs late if the server is busy. */
const clientChecks = 25;

export function newTurns({ capacityBytes, minBytes, timeoutMs }: TurnLimits, clock: Clock): Turns {
  let latestTeam: string | undefined;
  let turnsInRow = contestTurns;
  const isContested = () => turnsInRow < contestTurns;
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
      if (volumes === undefined && !isNeededFor(bytes)) return noTurn;
      const weight = Math.min(Math.ceil(Math.max(bytes, minBytes) / (volumes ?? 1)), capacityBytes);
      await queue.take(team ?? '', weight, { signal });
      turnsInRow = team !== undefined && team !== (latestTeam ?? team) ? 0 : turnsInRow + 1;
      latestTeam = team ?? latestTeam;
      const turn = turnOf({ queue, team: team ?? '', weight, isContested: isContested(), timeoutMs, clock });
      turn.waitFor(waitsFor);
      return turn;
    },
  };
}

/** A weight that a team has taken from the queue. */
type Taken = Pick<TurnLimits, 'timeoutMs'> & {
  readonly queue: TeamQueue;
  readonly team: string;
  readonly weight: number;
  readonly isContested: boolean;
  readonly clock: Clock;
};

function turnOf({ queue, team, weight, isContested, timeoutMs, clock }: Taken): Turn {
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

type MemoryRequest = TurnRequest & {
  /** Set if nothing was sent or received yet, so that the request can still be rejected with `busy`. */
  readonly isFirst: boolean;
};

/** A memory reservation for part of a body, together with the turn to transfer that part. */
export type BodyPermit = Turn & Reservation;

/** Acquires memory and then a turn for the bytes of a body. They are released together. */
export async function acquireMemory(
  { memory, turns }: { readonly memory: BodyMemory; readonly turns: Turns },
  bytes: number,
  { waitsFor, volumes, isFirst, signal }: MemoryRequest,
): Promise<BodyPermit> {
  const wanted = Math.min(bytes, memory.maxBytes);
  const held =
    memory.tryAcquire(wanted) ??
    (await (isFirst ? memory.acquire(wanted, { signal }) : memory.acquireMore(wanted, { signal })));
  if (volumes === undefined && !turns.isNeededFor(wanted)) return { ...held, waitFor: () => undefined };
  try {
    return combinePermits(held, await turns.take(wanted, { team: memory.team, waitsFor, volumes, signal }));
  } catch (error) {
    held.release();
    throw error;
  }
}

function combinePermits(held: Reservation, turn: Turn): BodyPermit {
  const release = () => {
    turn.release();
    held.release();
  };
  return { ...held, waitFor: (other) => turn.waitFor(other), release, [Symbol.dispose]: release };
}
