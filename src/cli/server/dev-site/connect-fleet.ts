/** Adds the edge of a development fleet to its site, and waits for the members to find each other. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { deadline, systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { connectAdmin } from '../../../clients/admin/client.ts';
import type { NewEdge } from '../../../contracts/admin/edge-service.ts';
import { readDevGrant, saveDevGrant } from '../../../store/startup/dev-directory.ts';
import { exampleBucket } from './connect-sites.ts';

const edgeName = 'gpu';

/** Returns the edge of the last start with its present buckets. If there is none, adds one for the example bucket. */
export async function findOrAddEdge(siteDirectory: string, call: CallOptions): Promise<NewEdge> {
  const site = connectAdmin(siteDirectory);
  const existing = (await site.status({}, call)).edges?.find(({ name }) => name === edgeName);
  if (existing !== undefined) return { ...(await requireGrant(siteDirectory)), buckets: existing.buckets };
  const buckets = await site.listBuckets({ withoutCounting: true }, call);
  if (!buckets.some(({ name }) => name === exampleBucket)) await site.createBucket({ bucket: exampleBucket }, call);
  // This call is not aborted, because the token would be lost.
  const grant = await site.addEdge({ name: edgeName, buckets: [exampleBucket] });
  await saveDevGrant(siteDirectory, grant);
  return grant;
}

async function requireGrant(siteDirectory: string): Promise<NewEdge> {
  const grant = await readDevGrant(siteDirectory);
  if (grant !== undefined) return grant;
  const problem = `The store has an edge ${edgeName} whose token is not in ${siteDirectory}`;
  const advice = `Start with --edges 0 and run ${cmd`copyset edge rm ${edgeName}`}, or choose another --dir`;
  throw new CopysetError('already_exists', `${problem}. ${advice}`);
}

const maxMeetingMs = 60_000;
const pollMs = 50;

/** Waits until every member has the present address of all others. Rejects with `timeout` after a minute. */
export async function waitUntilAcquainted(directories: readonly string[], call: CallOptions): Promise<void> {
  using limit = deadline(systemClock, maxMeetingMs, 'waiting for the members to find each other', call);
  const members = directories.map((directory) => connectAdmin(directory));
  for (;;) {
    const statuses = await Promise.all(members.map((member) => member.statusAtEdge({}, limit)));
    const fleets = statuses.map(({ fleet }) => fleet);
    const isKnownToAll = (address: string | undefined) =>
      fleets.every((fleet) => fleet?.members.some((each) => each.address === address && each.state === 'up'));
    if (fleets.every((fleet) => isKnownToAll(fleet?.address))) return;
    await systemClock.sleep(pollMs, limit);
  }
}
