/** Connects the sites of a development group, and replicates an example bucket to them. */

import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { deadline, systemClock } from '../../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import { type AdminClient, connectAdmin } from '../../../clients/admin/client.ts';

type StartedSite = { readonly name: string; readonly dir: string; readonly isNew: boolean };

export const exampleBucket = 'models';

/**
 * Adds the new sites to the group of the first site. All other sites stay as the user has left them. Each step can be
 * repeated after an interruption. Returns a bucket that the first site replicates, if there is one.
 */
export async function connectSites(sites: readonly StartedSite[], call: CallOptions): Promise<string | undefined> {
  const [first, ...others] = sites as readonly [StartedSite, ...StartedSite[]];
  const home = connectAdmin(first.dir);
  if (first.isNew && others.some(({ isNew }) => !isNew)) {
    const advice = 'Start the other sites one by one with `copyset dev --dir DIR`, or choose another --dir';
    throw new CopysetError('precondition_failed', `the first site's data in ${first.dir} is gone. ${advice}`);
  }
  const added = others.filter(({ isNew }) => isNew);
  // A failover may have moved the group's home, or that of the example bucket.
  const named = (name: string | undefined) => sites.find((site) => site.name === name && !site.isNew) ?? first;
  for (const site of added) await join(named((await home.status({}, call)).group?.home), site, call);
  if (added.length > 0) {
    const buckets = await home.listBuckets({ withoutCounting: true }, call);
    const existing = buckets.find(({ name }) => name === exampleBucket);
    if (existing === undefined) await home.createBucket({ bucket: exampleBucket }, call);
    const names = new Set([...(existing?.sites ?? []), ...added.map(({ name }) => name)]);
    await connectAdmin(named(existing?.sites?.[0]).dir).replicateBucket(
      { bucket: exampleBucket, sites: [...names] },
      call,
    );
  }
  const { replication = [] } = await home.status({}, call);
  const bucket = (replication.find((each) => each.bucket === exampleBucket) ?? replication[0])?.bucket;
  if (first.isNew)
    await waitUntilInSync(
      sites.map(({ dir }) => connectAdmin(dir)),
      call,
    );
  return bucket;
}

/** If the group has a site of that name already, the user has deleted its directory, and it is rebuilt. */
async function join(first: StartedSite, { name, dir }: StartedSite, call: CallOptions): Promise<void> {
  const [home, site] = [connectAdmin(first.dir), connectAdmin(dir)];
  if ((await site.status({}, call)).group !== undefined) return;
  const { group } = await home.status({}, call);
  const replace = group?.sites.some((each) => each.name === name) ?? false;
  const { invitation } = await home.inviteSite({ name, replace, as: first.name }, call);
  await site.joinSite({ invitation }, call);
}

/** A group that is not in sync after this time is announced anyway, and `status` says what is wrong with it. */
const maxSyncingMs = 15_000;
const pollMs = 50;

async function waitUntilInSync(sites: readonly AdminClient[], call: CallOptions): Promise<void> {
  using limit = deadline(systemClock, maxSyncingMs, 'waiting for the sites', call);
  const isInSync = async (site: AdminClient) => {
    const links = (await site.status({}, limit)).replication?.flatMap((each) => each.links) ?? [];
    return links.length > 0 && links.every(({ state }) => state === 'in-sync');
  };
  try {
    for (const site of sites) while (!(await isInSync(site))) await systemClock.sleep(pollMs, limit);
  } catch (error) {
    throwIfBug(error);
    throwIfAborted(call.signal);
  }
}
