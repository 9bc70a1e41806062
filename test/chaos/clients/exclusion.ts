/** Clients in all sites compete for conditional writes and for locks. */
import { setTimeout as sleep } from 'node:timers/promises';
import { chance } from '../deployment/plan.ts';
import { now } from '../timeline.ts';
import { isSuccess } from './endpoints.ts';
import type { Action } from './objects.ts';
import type { Session } from './session.ts';

/** Clients change to a new key this often, so that an excused failover does not spoil the rest of the run. */
const registerLifeMs = 40_000;
const ttlSeconds = 3;

/** Returns undefined if the read fails. A read that need not see the latest write is not recorded. */
export async function readRegister(session: Session, key: string, isLatest: boolean) {
  const { world, bucket, endpoint } = session;
  const calledMs = now();
  const { status, body, etag } = await session.s3('GET', key);
  if (status !== 200 && !(status === 404 && body.includes('NoSuchKey'))) return undefined;
  const value = status === 200 ? body.toString() : undefined;
  const read = {
    kind: 'read',
    bucket: bucket.name,
    key,
    site: endpoint.site,
    value,
    calledMs,
    returnedMs: now(),
  } as const;
  if (isLatest) world.history.registers.push(read);
  return { value, etag };
}

export const compareAndSet: Action = async (session, random) => {
  const { world, tenant, bucket, endpoint } = session;
  const key = `${tenant.name}/registers/${Math.floor(performance.now() / registerLifeMs)}`;
  const current = await readRegister(session, key, bucket.mode === 'local' || bucket.readsLatest);
  if (current === undefined) return false;
  const value = `value-${random.integer(2 ** 31)}`;
  const condition =
    current.value === undefined ? (['if-none-match', '*'] as const) : (['if-match', current.etag] as const);
  const calledMs = now();
  const answer = await session.s3('PUT', key, { body: Buffer.from(value), headers: [condition] });
  const isRefused = answer.status === 412;
  world.history.registers.push({
    kind: isRefused ? 'refused' : 'write',
    bucket: bucket.name,
    key,
    site: endpoint.site,
    value,
    onlyIf: { value: current.value },
    calledMs,
    returnedMs: isRefused || isSuccess(answer) ? now() : Infinity,
  });
  return isSuccess(answer);
};

/** Takes the bucket's lock, and releases it or lets it expire. The token of a released lock must be refused. */
export const lock: Action = async (session, random) => {
  const { world, tenant, bucket, endpoint } = session;
  const path = `${tenant.name}/lock?copyset-lock=`;
  const expiryMs = now() + ttlSeconds * 1000;
  const granted = await session.s3('POST', `${path}&ttl=${ttlSeconds}`);
  if (granted.status !== 200) return false;
  const tenure = { bucket: bucket.name, site: endpoint.site, fromMs: now() };
  if (chance(random, 0.5)) {
    world.history.tenures.push({ ...tenure, toMs: expiryMs });
    return true;
  }
  await sleep(random.integer(1_000));
  world.history.tenures.push({ ...tenure, toMs: Math.min(expiryMs, now()) });
  const { token, fence } = JSON.parse(granted.body.toString()) as { token: number; fence: string };
  if (!isSuccess(await session.s3('DELETE', `${path}&token=${token}`))) return true;
  const late = { body: Buffer.from('late'), headers: [['x-amz-meta-copyset-lock', fence]] as const };
  if (isSuccess(await session.s3('PUT', `${tenant.name}/fenced`, late)))
    world.timeline.report(
      'exclusion',
      `${endpoint.host.name} accepted the token of a released lock of ${bucket.name}.`,
    );
  return true;
};
