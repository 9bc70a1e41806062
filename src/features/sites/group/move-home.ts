/**
 * Moves the group's home. A *term* is the time during which one site is the home, and is named by an epoch and that
 * site's id. Every greeting carries the sender's term, and a site that hears of a later term adopts it. That fences an
 * old home.
 *
 * 1. The site that takes over greets all others, so that it knows the latest term and has the home's latest change.
 * 2. If the home answers, it adopts the next term, on the condition that it has made no further change.
 * 3. The new home adopts that term. With force, it does so without step 2.
 * 4. The new home takes the changes that other sites have and it lacks, before they may copy from it (copy-group.ts).
 */

import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { deadline, settlesWithin } from '../../../base/clock.ts';
import { CopysetError, toCopysetError } from '../../../base/errors.ts';
import { orForce, orRun } from '../../../contracts/admin/advice.ts';
import type { GroupTakeOver } from '../../../contracts/admin/group-service.ts';
import { type SiteEntry, selfOf } from '../../../store/catalog/records/group.ts';
import { ask, type Peer, type Peers } from '../peers.ts';
import type { Greetings } from './greetings.ts';
import type { GroupRecords } from './group-records.ts';
import { type HandOver, handingOver } from './messages.ts';
import { idOfCaller } from './pair-keys.ts';
import { homeOf, isHome, peersOf, removedError } from './site-list.ts';
import { adoptTerm, termOf } from './term.ts';

export type MoveDependencies = { readonly records: GroupRecords; readonly greetings: Greetings; readonly peers: Peers };
export type TakeOverInput = {
  readonly force?: boolean | undefined;
  readonly dryRun?: boolean | undefined;
  /** The new home remembers the old one for `copyset failback`, unless this move is that return. */
  readonly isTemporary?: boolean | undefined;
};

/** A site that has not answered after this time counts as down. */
const patienceMs = 5_000;
/** An attempt is repeated if the home has changed something in between, or has moved. */
const maxAttempts = 10;

export async function takeOver(
  deps: MoveDependencies,
  input: TakeOverInput,
  options: CallOptions,
): Promise<GroupTakeOver> {
  const { records } = deps;
  const first = homeOf((await records.require(options)).group);
  for (let attempt = 0; attempt < maxAttempts; attempt++) {
    const asked = homeOf((await records.require(options)).group);
    const silent = await greetSites(deps, peersOf((await records.require(options)).group), options);
    const { group, position } = await records.require(options);
    const home = homeOf(group);
    const self = selfOf(group);
    if (self.isRemoved === true) throw removedError(group);
    if (isHome(group)) return { from: first.name, to: self.name, kind: first.id === self.id ? 'none' : 'planned' };
    if (home.id !== asked.id) continue;
    if (position.record.seen === undefined) throw withoutKeys(home);
    const move = { from: home.name, to: self.name, kind: silent.has(home.id) ? 'forced' : 'planned' } as const;
    if (input.dryRun === true) return move;
    if (move.kind === 'forced' && input.force !== true) throw needsForce(home);
    const term = { epoch: group.epoch + 1, home: self };
    const isReturn = deps.greetings.contactWith(home).formerHome === self.name;
    const request = { epoch: term.epoch, nonce: position.record.copied?.nonce };
    if (move.kind === 'planned' && !(await askToHandOver(deps, home, request, options))) continue;
    await adoptTerm(records, term, options);
    if (input.isTemporary === true && !isReturn) await noteFormerHome(records, home.name, options);
    const answering = peersOf(group).filter(({ id }) => !silent.has(id));
    await greetSites(deps, answering, options);
    const winner = homeOf((await records.require(options)).group);
    if (winner.id === self.id) return move;
    throw new CopysetError('conflict', `Site ${winner.name} took over at the same time, and is the group's home now`);
  }
  throw new CopysetError(
    'conflict',
    "This site could not catch up with the changes of the group's home. `copyset site ls` shows why if it lasts",
  );
}

/** Records or clears the site to which `copyset failback` returns the home. It does nothing unless this is the home. */
export function noteFormerHome(records: GroupRecords, formerHome: string | undefined, options: CallOptions) {
  return records.change(({ group }) => (isHome(group) ? { ...group, formerHome } : group), options);
}

/** At the home, makes the caller the new home. It rejects with `conflict` if the caller lacks a change. */
export async function answerHandOver(records: GroupRecords, request: HandOver, peer: Peer, options: CallOptions) {
  const { group } = await records.require(options);
  const home = peersOf(group).find(({ id }) => id === idOfCaller(group, peer));
  if (home === undefined) throw new CopysetError('site.refused', 'Only a member of the group can become its home');
  await adoptTerm(records, { epoch: request.epoch, home }, options, (state) => {
    if (isHome(state.group) && state.position.record.latest.nonce === request.nonce) return;
    throw new CopysetError('conflict', 'The sites or access keys changed while the home was moving');
  });
  return termOf((await records.require(options)).group);
}

/** Resolves with false if the attempt must be repeated. The next greeting then shows whether the home has agreed. */
async function askToHandOver(
  { records, peers }: MoveDependencies,
  home: SiteEntry,
  request: HandOver,
  options: CallOptions,
) {
  using limit = deadline(records.deps.clock, patienceMs, `the call of site ${home.name}`, options);
  try {
    const term = await ask({ peers, site: home.name }, handingOver, request, limit);
    return term.home.id === (await records.require(options)).group.self;
  } catch (error) {
    throwIfAborted(options.signal);
    if (['conflict', 'timeout', 'site.unreachable'].includes(toCopysetError(error).code)) return false;
    throw error;
  }
}

/** Greets the sites and acts on their answers. Returns the ids of those that did not answer in time. */
async function greetSites({ records, greetings }: MoveDependencies, sites: readonly SiteEntry[], options: CallOptions) {
  const before = sites.map((site) => greetings.contactWith(site).answers);
  const all = Promise.all(sites.map((site) => greetings.greetAgain(site, {})));
  await settlesWithin(all, patienceMs, { ...options, clock: records.deps.clock });
  const isSilent = (site: SiteEntry, at: number) => {
    const { answers, failure } = greetings.contactWith(site);
    return answers === before[at] || failure !== undefined;
  };
  return new Set(sites.filter(isSilent).map(({ id }) => id));
}

function needsForce({ name }: SiteEntry): CopysetError {
  return new CopysetError(
    'precondition_failed',
    `The group's home, site ${name}, does not answer. To take over without it, force the move ${orForce}. ` +
      'Its last changes of access keys may then be missing until it returns, so check that no revoked key is left ' +
      orRun('`copyset key ls`'),
  );
}

function withoutKeys({ name }: SiteEntry): CopysetError {
  return new CopysetError(
    'precondition_failed',
    `This site has not yet received the access keys from site ${name}, so it cannot become the group's home`,
  );
}
