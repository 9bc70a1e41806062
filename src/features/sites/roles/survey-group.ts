/** Finds the replicated buckets of the whole group, including those of which this site has no copy. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { isReplicated, sitesOf } from '../../../store/catalog/replicated.ts';
import type { GroupView } from '../peers.ts';
import { compareRoles } from '../protocol/core/roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import type { Copy } from '../protocol/messages.ts';
import type { GroupSurvey, SurveyedBucket } from '../replication.ts';
import { ignorePassing } from './agree.ts';
import { askForCopies, describeCopy } from './copies.ts';
import { adoptNewerRoles } from './store-roles.ts';

/** See `Replication.survey`. */
export async function surveyGroup(
  deps: SiteDependencies,
  group: GroupView,
  options: CallOptions,
): Promise<GroupSurvey> {
  const readOwn = () => deps.context.buckets.where(isReplicated, options);
  const before = await readOwn();
  const copiesBySite = new Map<string, readonly Copy[]>();
  const askSite = async (site: string) => {
    const buckets = before.filter(({ sites }) => sitesOf(sites).includes(site));
    const query = { site, buckets, listsAll: true, listsUnshared: true, isForFailover: true };
    const copies = await askForCopies(deps, query, options);
    if (copies !== undefined) copiesBySite.set(site, copies);
    for (const copy of copies ?? []) {
      const own = before.find(({ id }) => id === copy.id);
      if (own !== undefined) await adoptNewerRoles(deps, own, copy.roles, options).catch(ignorePassing);
    }
  };
  const self = group.self.name;
  await Promise.all(group.sites.filter(({ name }) => name !== self).map(({ name }) => askSite(name)));
  const own: Copy[] = [];
  for (const bucket of await readOwn()) own.push(await describeCopy(deps, bucket, bucket.sites.home, options));
  copiesBySite.set(self, own);
  return { answering: new Set(copiesBySite.keys()), buckets: combine(copiesBySite) };
}

function combine(copiesBySite: ReadonlyMap<string, readonly Copy[]>): SurveyedBucket[] {
  const all = [...copiesBySite].flatMap(([site, copies]) => copies.map((copy) => ({ ...copy, site })));
  const buckets = [...Map.groupBy(all, ({ id, roles }) => `${id} ${roles.lineage}`).values()].map((same) => {
    const { name, roles } = same.reduce((newest, copy) => (compareRoles(copy.roles, newest.roles) > 0 ? copy : newest));
    const listed = same.filter(({ site }) => sitesOf(roles).includes(site));
    return { name, roles, copies: new Map(listed.map(({ site, state }) => [site, state])) };
  });
  return buckets.filter(({ roles }) => roles.replicas.length > 0).sort((a, b) => a.name.localeCompare(b.name));
}
