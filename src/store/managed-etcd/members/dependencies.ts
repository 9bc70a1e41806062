/** What the jobs of this folder use of the world around them. The simulation supplies its own etcd and nodes. */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { throwIfBug } from '../../../base/errors.ts';
import type { Log } from '../../../base/observe/log.ts';
import type { SystemDiskStatus } from '../../../contracts/admin/system-disk.ts';
import type { EtcdControl, EtcdMember } from '../../kv/etcd/control.ts';
import type { Kv } from '../../kv/kv.ts';
import type { DatabaseMember } from '../../kv/members.ts';
import type { Verification } from '../../kv/verification.ts';
import type { SyncTimes } from './core/sync-times.ts';

/** The members that are no longer used because of their records, by their ids. */
export type DamagedMembers = ReadonlyMap<string, DatabaseMember['damage']>;

export type EtcdCalls = Omit<EtcdControl, 'close'>;

export type MemberDependencies = {
  readonly kv: Kv;
  readonly etcd: EtcdCalls;
  /** The cluster id in hexadecimal. */
  readonly cluster: string;
  /** Lists the members, with every change that was committed before the call. */
  readonly listMembers: (call: CallOptions) => Promise<readonly EtcdMember[]>;
  readonly findDamaged: (call: CallOptions) => Promise<DamagedMembers>;
  readonly clock: Clock;
  readonly log: Log;
};

/** What a node says about the member in its data directory. */
export type MemberReport = {
  /** Undefined if the node has no member. A node records the id before it starts the member for the first time. */
  readonly id: string | undefined;
  /** Whether the member's directory is empty, or etcd keeps ending. */
  readonly isBroken: boolean;
  /** The node's system disk, if it is too full for a member or read-only. */
  readonly fullDisk?: SystemDiskStatus | undefined;
  /** Why the node's latest new member has failed, even if that one was removed since. */
  readonly joinFailure?: string | undefined;
  /** For how long etcd has run without answering once. */
  readonly startingMs?: number | undefined;
  readonly syncs?: SyncTimes | undefined;
};

/** Within this time, all nodes stop sending calls to a member that is about to be removed or defragmented. */
export const clientsLeaveMs = 2_000;

/** Returns undefined if the call fails, as it does for a member or a node that is down. */
export async function answerOf<T>(call: Promise<T>): Promise<T | undefined> {
  try {
    return await call;
  } catch (error) {
    throwIfBug(error);
    return undefined;
  }
}

/** Describes damage that no majority resolves. A comparison that has merely failed is no damage. */
export function unresolvedDamage({ members, problems }: Verification): string | undefined {
  return members.some(({ state }) => state === 'disputed') ? problems[0] : undefined;
}
