/** Reports the encryption keys that differ between this site and those with which it fails over automatically. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { deadline } from '../../../base/clock.ts';
import type { GroupStatus } from '../../../contracts/admin/group-service.ts';
import { type Issue, issue, messagesOf } from '../../../contracts/admin/issues.ts';
import type { BucketReplicationStatus } from '../../../contracts/admin/replication-status.ts';
import type { AdminDependencies } from './dependencies.ts';

const maxWaitMs = 2_000;

export async function keyProblems(
  { sites, storage }: AdminDependencies,
  group: GroupStatus,
  replication: readonly BucketReplicationStatus[],
  options: CallOptions,
): Promise<Issue[]> {
  const { self } = group;
  const pairs = replication
    .filter(({ failsOverAutomatically }) => failsOverAutomatically === true)
    .map(({ home, standby }) => [home, standby?.site]);
  const others = new Set(pairs.filter((pair) => pair.includes(self)).flat());
  const partners = group.sites.filter(
    ({ name, standby, state }) => name !== self && state !== 'unreachable' && (standby === self || others.has(name)),
  );
  using limit = deadline(storage.context.clock, maxWaitMs, 'comparing keys', options);
  const compare = async (site: string) => {
    const { there, here } = (await sites.replication.compareKeys(site, { signal: limit.signal })) ?? {};
    return [...describe(site, self, there), ...describe(self, site, here)];
  };
  return (await Promise.all(partners.map(({ name }) => compare(name)))).flat();
}

/** Adds the problems with the partner's keys to the result of `copyset site protect`. */
export async function withKeyProblems(
  deps: AdminDependencies,
  group: GroupStatus,
  options: CallOptions,
): Promise<GroupStatus> {
  const issues = [...group.issues, ...(await keyProblems(deps, group, [], options))];
  return { ...group, issues, problems: messagesOf(issues, 'problem') };
}

function describe(site: string, home: string, missing: string | undefined): Issue[] {
  if (missing === undefined) return [];
  const message =
    `Site ${site} lacks ${missing}, which site ${home} has. It could not serve encrypted objects after a failover, ` +
    'so it is not ready as the standby. Give both sites the same master key file and the same key service. If both ' +
    "have encrypted objects already, add each one's master key to the other's file as a line `old SECRET`.";
  return [issue('replication.keys_differ', { site }, message)];
}
