/** Sets up the cases about sites. The second site is a guest, so the tenants' buckets need no excuse. */
import type { BucketReplicationStatus } from '../../../src/contracts/admin/replication-status.ts';
import { now } from '../timeline.ts';
import { check, type Desk, isSince } from './desk.ts';
import { checkFixture, type Files, type Fixture, newFiles, newFixture, putFiles } from './fixtures.ts';
import { cutOff, startGuest } from './guests.ts';

/** Two sites that have the same bucket. */
export type Pair = Fixture & { readonly home: Desk; readonly replica: Desk };

/** Returns a new store and its invitation. It is removed from the group when the case ends. */
export async function invitedSite(desk: Desk) {
  if ((await desk.status()).group?.isRemoved !== false) throw new Error('The case needs a site in a group.');
  const [guest, groupHome] = [await startGuest(desk), await desk.atGroupHome()];
  await desk.world.deployment.locate(guest.node.host, guest.node.site);
  groupHome.runAfterwards(`site rm ${guest.node.site} --force`);
  const { invitation } = await groupHome.value<{ invitation: string }>(`site invite ${guest.node.site}`);
  return { guest, groupHome, invitation };
}

export async function extraSite(desk: Desk): Promise<Desk> {
  const { guest, invitation } = await invitedSite(desk);
  await guest.run(`site join ${invitation}`);
  await untilConnected(desk, guest);
  return guest;
}

export async function untilConnected(one: Desk, other: Desk): Promise<void> {
  const sees = async ({ node, call }: Desk, site: string) =>
    (await node.admin.listSites({}, call)).sites.some(({ name, state }) => name === site && state === 'connected');
  await one.until(
    `site ${other.node.site}`,
    async () => (await sees(one, other.node.site)) && (await sees(other, one.node.site)),
  );
}

export async function rolesOf({ node, call }: Desk, bucket: string): Promise<BucketReplicationStatus | undefined> {
  return (await node.admin.listReplication({}, call)).find((each) => each.bucket === bucket);
}

/** Waits until the links of the bucket in this site claim to have delivered all that was written before now. */
export async function untilInSync(desk: Desk, bucket: string): Promise<void> {
  const sinceMs = now();
  await desk.until(`the links of ${bucket}`, async () => {
    const links = (await rolesOf(desk, bucket))?.links ?? [];
    const isInSync = links.every(({ state, watermarkMs }) => state === 'in-sync' && isSince(sinceMs, watermarkMs));
    if (links.length === 0 || !isInSync) throw new Error(JSON.stringify(links));
  });
}

/** In `flags`, the word REPLICA stands for the name of that site. */
export async function newPair(home: Desk, replica: Desk, flags = '', files?: Files): Promise<Pair> {
  const fixture = await newFixture(home, files);
  const { site } = replica.node;
  await home.run(
    `bucket replicate ${fixture.bucket} --sites ${home.node.site},${site} ${flags.replace('REPLICA', site)}`,
  );
  await untilInSync(replica, fixture.bucket);
  return { ...fixture, home, replica };
}

export async function withGuestReplica(desk: Desk, flags?: string, files?: Files): Promise<Pair> {
  return await newPair(desk, await extraSite(desk), flags, files);
}

export async function withGuestHome(desk: Desk, flags?: string): Promise<Pair> {
  return await newPair(await extraSite(desk), desk, flags);
}

/** Checks that both sites have exactly these objects once their links are in sync. */
export async function checkPair({ home, replica, bucket, ...pair }: Pair, files = pair.files): Promise<void> {
  for (const desk of [home, replica]) {
    await untilInSync(desk, bucket);
    await checkFixture(desk, { bucket, files });
  }
}

export async function checkReadOnly(desk: Desk, fixture: Fixture): Promise<void> {
  await desk.untilStatus('the report of the dropped copy', ({ dropped }) =>
    dropped?.some(({ bucket }) => bucket === fixture.bucket),
  );
  check((await desk.send('PUT', `${fixture.bucket}/refused`)).status !== 200, 'a dropped copy accepts no write');
  await checkFixture(desk, fixture);
}

/** The guest was the home, and had accepted the `pending` writes when the other site took over and wrote `newer`. */
export async function splitPair(desk: Desk) {
  const pair = await withGuestHome(desk);
  const { home, bucket } = pair;
  const reconnect = await cutOff(home);
  const pending = await putFiles(home, bucket, newFiles(['a/1', 'pending']));
  await home.stop();
  await reconnect();
  await desk.refused(`failover ${bucket}`, /"isLossless":false/);
  await desk.run(`failover ${bucket} --force`);
  const newer = await putFiles(desk, bucket, newFiles(['a/1']));
  await home.start();
  await home.until('the news of the failover', async () => (await rolesOf(home, bucket))?.home === desk.node.site);
  return { ...pair, files: { ...pair.files, ...newer }, pending };
}
