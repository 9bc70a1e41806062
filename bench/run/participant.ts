/** A contender that was started: a server, or a process that measures a physical limit. */
import type { RunningServer, RunningTarget, Target } from '../targets/target.ts';
import type { Workload } from './workload.ts';

/** If `ours` fails, the benchmark ends; others are left out. */
export type Role = 'ours' | 'limit' | 'peer';

export type Participant = {
  /** The name of the contender. */
  readonly name: string;
  readonly role: Role;
  readonly target: Target;
  readonly running: RunningTarget;
  /** The folder with its files. */
  readonly folder: string;
  /** Workloads that failed, with the reason. They are not tried again. */
  readonly unable: Map<string, string>;
  /** The shapes of the workloads that this contender has run since it started. */
  readonly warmedUp: Set<string>;
};

export type ParticipantServer = Participant & { readonly running: RunningServer };

export function isServer(participant: Participant): participant is ParticipantServer {
  return 'endpoint' in participant.running;
}

export function isAble({ target, unable }: Participant, { kind, name }: Workload): boolean {
  return (kind !== 'list' || target.lists) && !unable.has(name);
}
