/** An administrator gives a guest access, and takes it away again after every node has seen the key. */
import { setTimeout as sleep } from 'node:timers/promises';
import { isCopysetError } from '../../../src/base/errors.ts';
import { pick, type Random } from '../../../src/base/random.ts';
import { findText } from '../../support/client.ts';
import type { Revocation } from '../checks/history.ts';
import { accessKeys } from '../checks/limits.ts';
import { sessionAt } from '../checks/reader.ts';
import { policyOf, statementsFor } from '../deployment/accounts.ts';
import type { Node } from '../deployment/node.ts';
import { localBucketOf } from '../deployment/plan.ts';
import { now, timeOf } from '../timeline.ts';
import type { World } from '../world.ts';
import { sessionAtEdge, upstreamOf } from './edge.ts';
import type { Tenant } from './endpoints.ts';
import type { Action } from './objects.ts';
import { overTls, Session } from './session.ts';

const policy = policyOf(...statementsFor('guest'));
const ways = [
  'key was disabled',
  'key was removed',
  'policy was narrowed',
  'parent was disabled',
  'parent was removed',
  'role was disabled',
  'role has ended its sessions',
  'role was assumed by a key that was disabled',
] as const;

/** Returns undefined if the store gives no credentials. */
export async function assumeRole(session: Session, role: string, narrowing?: string): Promise<Tenant | undefined> {
  const form = new URLSearchParams({
    Action: 'AssumeRole',
    Version: '2011-06-15',
    RoleArn: `arn:aws:iam::000000000000:role/${role}`,
    RoleSessionName: 'job',
    ...(narrowing && { Policy: narrowing }),
  });
  const headers = [['content-type', 'application/x-www-form-urlencoded'], overTls] as const;
  const { body } = await session.send({
    method: 'POST',
    target: '/',
    service: 'sts',
    headers,
    body: Buffer.from(form.toString()),
  });
  const [accessKeyId, secretAccessKey, sessionToken] = ['AccessKeyId', 'SecretAccessKey', 'SessionToken'].map((name) =>
    findText(body.toString(), name),
  );
  if (!accessKeyId || !secretAccessKey || !sessionToken) return undefined;
  return { ...session.tenant, accessKeyId, secretAccessKey, sessionToken };
}

/** Returns the guest's credentials and the call that ends them. */
async function invite(world: World, node: Node, how: (typeof ways)[number], random: Random) {
  const { admin } = node;
  const call = () => ({ signal: AbortSignal.timeout(5_000) });
  const first = await admin.createKey({ name: 'guest', policy }, call());
  const { accessKeyId } = first;
  const name = `guest-${random.integer(2 ** 31)}`;
  let key: Tenant | undefined = first;
  if (how.startsWith('parent')) key = await admin.createKey({ name, policy, parent: accessKeyId }, call());
  if (how.startsWith('role')) {
    await admin.createRole({ name, policy, accessKeys: [accessKeyId] }, call());
    key = await assumeRole(sessionAt(world, node, localBucketOf(node.site), first), name);
  }
  const end = (): Promise<unknown> => {
    // The store waits ten seconds for the other sites.
    const call = () => ({ signal: AbortSignal.timeout(15_000) });
    if (how === 'role was disabled') return admin.setRole({ name, enabled: false }, call());
    if (how === 'role has ended its sessions') return admin.setRole({ name, endSessions: true }, call());
    if (how === 'policy was narrowed')
      return admin.setKey({ accessKeyId, policy: policyOf(...statementsFor('nobody')) }, call());
    if (how.endsWith('removed')) return admin.removeKey({ accessKeyId }, call());
    return admin.setKey({ accessKeyId, enabled: false }, call());
  };
  return key && { key, end };
}

/** The nodes of the site, and the machines of the edge that ask it. */
async function entrancesOf(world: World, site: string, key: Tenant): Promise<Session[]> {
  const sessions = world.deployment.site(site).nodes.map((node) => sessionAt(world, node, localBucketOf(site), key));
  const [edge] = world.edge.nodes;
  return edge && (await upstreamOf(world, edge)) === site ? [...sessions, sessionAtEdge(world, edge, key)] : sessions;
}

/** Only a key that may list the folder learns that an object is missing. */
async function isAdmitted(session: Session): Promise<boolean> {
  return (await session.s3('GET', 'guest/nothing')).body.includes('NoSuchKey');
}

/** Only the group's home changes keys, so the administrator tries one site after the other. */
export const revoke: Action = async (session, random) => {
  const { world } = session;
  const how = session.deal(random, 'revocation', ways);
  for (const { name: site, nodes } of world.deployment.sites) {
    const guest = await invite(world, pick(random, nodes), how, random).catch(() => undefined);
    if (guest === undefined) continue;
    const wasAdmitted = await Promise.all((await entrancesOf(world, site, guest.key)).map(isAdmitted));
    // The other sites get the key meanwhile.
    if (world.deployment.sites.length > 1) await sleep(2_000);
    const calledMs = now();
    // A change that other sites have not confirmed is in force at this one.
    const isInForce = (error: unknown) => isCopysetError(error) && error.details.unconfirmedSites !== undefined;
    if (!(await guest.end().then(() => true, isInForce))) return false;
    const revocation = { key: guest.key, how, request: { bucket: accessKeys, site, calledMs, returnedMs: now() } };
    world.history.revocations.push(revocation);
    await checkRevocation(world, site, revocation, { isRecent: true });
    return wasAdmitted.includes(true);
  }
  return false;
};

/**
 * A replica may forward a read. It then checks only the credentials, and the bucket's home applies the key's policy.
 * So if the site says that the home is elsewhere, the same entrance is asked for a bucket that only this site has.
 */
async function isAdmittedOnlyByAnotherSite({ world, tenant, bucket, endpoint }: Session, site: string) {
  const statuses = await Promise.all(world.deployment.site(site).nodes.map((node) => node.status()));
  const roles = statuses.flatMap((status) => status?.replication ?? []);
  if (!roles.some((each) => each.bucket === bucket.name && each.home !== site)) return false;
  return !(await isAdmitted(new Session(world, tenant, { ...bucket, name: localBucketOf(site) }, endpoint)));
}

/** With `isRecent`, the other sites need not have the change yet. */
export async function checkRevocation(
  world: World,
  site: string,
  { key, how, request }: Revocation,
  { isRecent = false } = {},
): Promise<void> {
  const checks = (await entrancesOf(world, site, key)).map(async (session) => {
    world.timeline.count('check: a revoked key');
    if (!(await isAdmitted(session))) return;
    const { name } = session.endpoint.host;
    const text = `At ${timeOf(now())}, ${name} admitted a guest whose ${how} at ${timeOf(request.returnedMs)}.`;
    if (isRecent && how === 'policy was narrowed' && (await isAdmittedOnlyByAnotherSite(session, site))) return;
    world.history.breaches.push({ promise: 'isolation', text, reliesOn: [request] });
  });
  await Promise.all(checks);
}
