/** The checks before a site is removed, is replaced or leaves. Each rejects if that needs `--force`. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { needsForce } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { orRun } from '../../../contracts/admin/advice.ts';
import { nameBuckets } from '../../../contracts/admin/replication-status.ts';
import { selfOf } from '../../../store/catalog/records/group.ts';
import { refuseToAbandon } from './changes.ts';
import type { Dependents } from './dependencies.ts';
import type { Greetings } from './greetings.ts';
import type { GroupRecords } from './group-records.ts';
import { findPeer, peersOf, requireHome } from './site-list.ts';

export type Departures = {
  readonly records: GroupRecords;
  readonly greetings: Greetings;
  readonly dependents: Dependents;
};

export async function refuseRemoval({ records, dependents }: Departures, name: string, options: CallOptions) {
  const { group } = await records.require(options);
  requireHome(group, 'Removing a site');
  if (peersOf(group).some((site) => site.name === name)) refuse(await dependents.lossesWithout(name, options));
}

export async function refuseLeaving({ records, dependents }: Departures, options: CallOptions): Promise<void> {
  const { group } = await records.require(options);
  refuseToAbandon(group);
  const self = selfOf(group);
  if (self.isRemoved !== true) refuse(await dependents.lossesWithout(self.name, options));
}

/** Rejects if the site to be replaced still answers, or is the home of a bucket that a failover would move. */
export async function refuseReplacement(departures: Departures, name: string, options: CallOptions) {
  const { records, greetings, dependents } = departures;
  const { group } = await records.require(options);
  requireHome(group, 'Inviting a site');
  const site = findPeer(group, name);
  const { answers } = greetings.contactWith(site);
  await greetings.greetAgain(site, options);
  // A greeting that was already running may have been answered just before the site stopped.
  const contact = greetings.contactWith(site);
  if (contact.answers !== answers && contact.misses === 0)
    refuse([
      `Site ${name} answers, so it has not lost its data. A replacement would lock it out, with the writes that it ` +
        'has not replicated yet.',
    ]);
  const { buckets } = await dependents.survey(options);
  const homed = buckets.filter(({ roles }) => roles.home === name && roles.writers === undefined);
  if (homed.length === 0) return;
  refuse([
    `Site ${name} is the home of ${nameBuckets(homed.map((each) => ({ bucket: each.name })))}. A replacement would ` +
      `lock it out, with the writes that it has not replicated. First take over from it ` +
      `${orRun(cmd`copyset failover --from ${name}`)}.`,
  ]);
}

function refuse(losses: readonly string[]): void {
  if (losses.length > 0) throw needsForce(losses);
}
