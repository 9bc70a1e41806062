/**
 * Says for which team the running code works. The team is set where a request is verified, or where a job begins work
 * that a team has configured. It then follows all asynchronous calls, so no layer can forget to pass it on.
 *
 * The current team decides only who waits and who is charged. Never use it to decide what is allowed.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { anonymousTeam } from './team.ts';

/** The server's own work counts as one more team. */
export const serverTeam = 'server';

/** A request has an object, because its team becomes known after its work has begun. */
const teams = new AsyncLocalStorage<string | { team: string | undefined; isUrgent: boolean }>();

export function currentTeam(): string {
  const party = currentParty();
  return party === unverified ? anonymousTeam : party;
}

/** Stands for the requests whose sender is still being looked up. */
export const unverified = 'unverified';

/**
 * Pays for the input of a connection that has no verified request. A flood of such input must not delay `unverified`,
 * which every request needs.
 */
export const unidentified = 'unidentified';

/**
 * Works like `currentTeam`, but may return `unverified`. Use it for a queue through which access keys are looked up, or
 * every request would wait behind the anonymous ones.
 */
export function currentParty(): string {
  const current = teams.getStore() ?? serverTeam;
  return typeof current === 'string' ? current : (current.team ?? unverified);
}

/**
 * Runs `work`, and all that it starts, for the team. Start a loop or a batch that serves several teams for
 * `serverTeam`, or it would wait in the queues of the team that happened to need it first.
 */
export function runForTeam<T>(team: string, work: () => T): T {
  return teams.run(team, work);
}

/** Lets short work pass the other work of its team in the queues for steps and commits. The team still pays. */
export function runUrgently<T>(work: () => T): T {
  return teams.run({ team: currentTeam(), isUrgent: true }, work);
}

export function isUrgentWork(): boolean {
  const current = teams.getStore();
  return typeof current === 'object' && current.isUrgent;
}

/** Runs a request, which is anonymous until `assignRequestTo` is called. */
export function runRequest<T>(work: () => T): T {
  return teams.run({ team: undefined, isUrgent: false }, work);
}

/** Call this when the sender of the running request is verified. Outside of `runRequest`, it has no effect. */
export function assignRequestTo(team: string, { isUrgent = false } = {}): void {
  const current = teams.getStore();
  if (typeof current !== 'object') return;
  current.team = team;
  current.isUrgent = isUrgent;
}
