/**
 * Limits how many bytes of large blocks are transferred at once. Transfers compete for the same processor and disks, so
 * running more of them would only use more memory. Each transfer therefore needs a permit, which is called a turn. A
 * stalled transfer continues but loses its turn, so that a slow client or a hung disk does not hold up the others.
 */
import type { Clock } from '../clock.ts';
import type { CallOptions } from './abort.ts';
import type { BodyMemory, Reservation } from './memory-budget.ts';
import { noPermit, type Permit, Semaphore } from './semaphore.ts';

/** What a transfer is waiting for. `network` means a volume in a storage engine, such as S3. */
export type WaitReason = 'client' | 'disks' | 'network';

export type Turn = Permit & {
  /** Declares what the transfer waits for next, and restarts the turn's timeout. */
  waitFor(reason: WaitReason): void;
};

export type Turns = {
  /** Whether a transfer of this size is large enough to need a turn. */
  isNeededFor(bytes: number): boolean;
  /** Waits for a turn. Turns are granted in order of arrival. */
  take(bytes: number, options: TurnRequest): Promise<Turn>;
};

type TurnRequest = CallOptions & {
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

const noTurn: Turn = { ...noPermit, waitFor: () => undefined };

/** Imposes no limit. It is meant for callers that have reserved all their memory in advance. */
export const unlimitedTurns: Turns = { isNeededFor: () => false, take: async () => noTurn };

export function newTurns({ capacityBytes, minBytes, timeoutMs }: TurnLimits, clock: Clock): Turns {
  const semaphore = new Semaphore('turns of large blocks', capacityBytes, Number.POSITIVE_INFINITY);
  const isNeededFor = (bytes: number) => bytes >= minBytes;
  return {
    isNeededFor,
    take: async (bytes, { waitsFor, volumes, signal }) => {
      if (volumes === undefined && !isNeededFor(bytes)) return noTurn;
      const weight = Math.ceil(Math.max(bytes, minBytes) / (volumes ?? 1));
      const permit = await semaphore.acquire(Math.min(weight, capacityBytes), { signal });
      return turnOf(permit, waitsFor, (reason) => clock.timer(timeoutMs[reason], () => permit.release()));
    },
  };
}

/**
 * Wraps a permit in a turn. `startTimer` starts the timer that releases the permit, and returns a function that cancels
 * the timer.
 */
function turnOf(permit: Permit, first: WaitReason, startTimer: (reason: WaitReason) => () => void): Turn {
  let cancel = startTimer(first);
  const waitFor = (reason: WaitReason) => {
    cancel();
    cancel = startTimer(reason);
  };
  const release = () => {
    cancel();
    permit.release();
  };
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
    return combinePermits(held, await turns.take(wanted, { waitsFor, volumes, signal }));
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
