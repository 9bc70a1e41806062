/** A tenant with a valid key for its own prefix, who wants the objects of the others, or to stop them. */
import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random } from '../../../src/base/random.ts';
import { wasClockWrong } from '../checks/clocks.ts';
import type { StoredObject } from '../checks/history.ts';
import { objectsOf } from '../checks/reader.ts';
import { policyOf, roles, statementsFor } from '../deployment/accounts.ts';
import { hubBucket, publishedBucket } from '../deployment/plan.ts';
import { now } from '../timeline.ts';
import { type Attack, adminAttacks, hubAttacks, loot, objectAttacks, objectTricks } from './attacks.ts';
import { edgeEndpoint, tenantOf } from './edge.ts';
import { connect, describeAnswer, isSuccess, type Tenant } from './endpoints.ts';
import { type Action, chooseObject } from './objects.ts';
import { assumeRole } from './revocations.ts';
import type { Session } from './session.ts';

/** Each disguise tries these, because one of them is enough to break the promise. */
const plainAttacks = ['GetObject', 'DeleteObject', 'a form', 'GET /:repo/resolve/:revision/:path'];

/** Returns the ways in which the hostile tenant can pose at the session's endpoint. */
async function disguisesAt(session: Session, victim: StoredObject): Promise<Tenant[]> {
  const { world, bucket, endpoint } = session;
  const { hostile, edge } = world;
  const stolen = { ...tenantOf(world, victim), name: hostile.name };
  const disguises: Tenant[] = [
    ...world.disguises,
    { ...hostile, disguise: 'presigned URLs', proof: 'presigned' },
    { ...hostile, disguise: 'no signature', proof: 'none' },
    { ...stolen, disguise: 'a guessed secret', secretAccessKey: 'guess' },
    { ...stolen, disguise: 'a forged URL', secretAccessKey: 'guess', proof: 'presigned' },
    { ...stolen, disguise: 'a signature for something else', proof: 'misused' },
  ];
  // "Expired credentials work for a client with the same error" of its clock.
  if (!wasClockWrong(world.deployment.hosts, now()))
    disguises.push({ ...stolen, disguise: 'an expired signature', proof: 'expired' });
  if (endpoint.site !== 'edge' || ![publishedBucket, 'runs'].includes(bucket.name))
    disguises.push({ ...edge.key, name: hostile.name, disguise: 'the key of the edge' });
  const narrow = await assumeRole(session.as(hostile), roles.open, policyOf(...statementsFor(hostile.name)));
  if (narrow === undefined) return disguises;
  const wide =
    (await assumeRole(session.as(narrow), roles.open)) ?? (await assumeRole(session.as(hostile), roles.closed));
  return [...disguises, { ...(wide ?? narrow), disguise: 'the session of a role' }];
}

/** Returns whether the store has answered. `Session` reports foreign bytes, and the audit finds changed objects. */
async function attempt(session: Session, { name, send, hasGotThrough = isSuccess }: Attack, victim: StoredObject) {
  const { world, tenant, endpoint } = session;
  const answer = await send(session, victim);
  const text =
    `${endpoint.host.name} did not refuse ${name} for ${victim.bucket}/${victim.key} to ${tenant.name} with ` +
    `${tenant.disguise ?? 'a narrow key'}: ${describeAnswer(answer)}`;
  if (hasGotThrough(answer)) world.timeline.report('isolation', text);
  return answer.status >= 200 && answer.status < 500;
}

function chooseVictim({ world, bucket }: Session, random: Random): StoredObject | undefined {
  return chooseObject(
    objectsOf(world, bucket.name).filter(({ deletion, hasOwnKey }) => !deletion && !hasOwnKey),
    random,
  );
}

function attacksOn({ bucket }: Session): readonly Attack[] {
  return bucket.name === hubBucket ? hubAttacks : [...objectAttacks, ...objectTricks];
}

/** Makes a few attacks. The victim reads the object first, so that every cache has it. */
export const attack: Action = async (given, random) => {
  const { world, bucket } = given;
  const isAtEdge = given.deal(random, `entrance of ${bucket.name}`, [false, false, true]);
  const session = (isAtEdge ? given.at(edgeEndpoint(pick(random, world.edge.nodes))) : given).as(world.hostile);
  const victim = chooseVictim(session, random);
  if (victim === undefined || (await session.as(tenantOf(world, victim)).exists(victim)) !== true) return false;
  const disguised = session.as(session.deal(random, 'disguise', await disguisesAt(session, victim)));
  const attacks = attacksOn(session);
  const attempts = [
    ...attacks.filter(({ name }) => plainAttacks.includes(name)).map((each) => attempt(disguised, each, victim)),
    ...[session, session, disguised].map((each) => attempt(each, session.deal(random, 'attack', attacks), victim)),
  ];
  const isAnswered = (await Promise.all(attempts)).every(Boolean);
  if (bucket.name === hubBucket) return isAnswered;
  // A copy may have been made although its request has failed.
  await session.s3('GET', loot);
  if (random.integer(3) === 0) await splitResponse(session, random);
  return isAnswered;
};

/** Tries every attack on the session's bucket. `isThorough` adds the disguises, and a read-only key. */
export async function tryAllAttacks(session: Session, random: Random, isThorough: boolean): Promise<void> {
  const { world, endpoint, bucket } = session;
  const victim = chooseVictim(session, random);
  if (victim === undefined) return;
  const isAtEdge = endpoint.site === 'edge';
  const attacks = [...attacksOn(session), ...(bucket.name === hubBucket && !isAtEdge ? adminAttacks : [])];
  const tryAll = async (tenant: Tenant, chosen: readonly Attack[]) => {
    for (const each of chosen)
      world.timeline.count('check: an attack is refused', await attempt(session.as(tenant), each, victim));
  };
  await session.as(tenantOf(world, victim)).exists(victim);
  await tryAll(world.hostile, attacks);
  if (!isThorough) return;
  await tryAll(
    isAtEdge ? world.edge.key : world.reader,
    attacks.filter(({ changes }) => changes),
  );
  const plain = attacks.filter(({ name }) => [...plainAttacks, 'the admin operation listKeys'].includes(name));
  for (const disguise of await disguisesAt(session, victim)) await tryAll(disguise, plain);
}

/** Behind a balancer, a line break in a response's header could give one tenant the answer for another. */
async function splitResponse(session: Session, random: Random): Promise<void> {
  const key = `${session.tenant.name}/headers`;
  const text = 'x\r\nx-injected: 1';
  const headers = [['x-amz-meta-note', `=?UTF-8?B?${Buffer.from(text).toString('base64')}?=`]] as const;
  await session.s3('PUT', key, { body: Buffer.from('x'), headers });
  const query = pick(random, ['', `?response-content-disposition=${encodeURIComponent(text)}`]);
  if ('x-injected' in (await session.s3('GET', key + query)).headers)
    session.world.timeline.report('isolation', `${session.endpoint.host.name} let a tenant add a line to a response.`);
}

/**
 * Begins many uploads, and never sends their last bytes. The attack is on memory and connections. The uploads begin one
 * after the other, because a node does not share its CPU time fairly. Disposing of the result closes the connections.
 */
export async function stallUploads({ endpoint, tenant, bucket }: Session): Promise<Disposable> {
  const client = connect(endpoint, tenant, 120_000);
  const stalled = { method: 'PUT', body: Buffer.alloc(200_000), lastByteAfter: new Promise<void>(() => undefined) };
  for (let at = 0; at < 100; at++) {
    void client.ask({ ...stalled, target: `/${bucket.name}/${tenant.name}/stalled-${at}` });
    await sleep(40);
  }
  return client;
}
