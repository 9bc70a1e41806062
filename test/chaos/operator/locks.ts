/** A lock that is held while its bucket gets another home or catalog. The tenants' locks are too brief for that. */
import { setTimeout as sleep } from 'node:timers/promises';
import { now } from '../timeline.ts';
import { check, checkEqual, type Desk, uniqueName } from './desk.ts';

type Grant = { readonly token: number; readonly fence: string };
type HeldLock = Grant & { readonly bucket: string; readonly path: string; readonly untilMs: number };

async function acquire(desk: Desk, bucket: string, ttlSeconds: number): Promise<HeldLock> {
  const [path, untilMs] = [`${bucket}/${uniqueName()}?copyset-lock=`, now() + ttlSeconds * 1000];
  const { body } = await desk.request('POST', `${path}&ttl=${ttlSeconds}`);
  return { ...(JSON.parse(body.toString()) as Grant), bucket, path, untilMs };
}

/** Brief locks come before and after it, so that the longest TTL is neither the first nor the last. */
export async function holdLock(desk: Desk, bucket: string, ttlSeconds: number): Promise<HeldLock> {
  await acquire(desk, bucket, 3);
  const held = await acquire(desk, bucket, ttlSeconds);
  await acquire(desk, bucket, 3);
  return held;
}

/** The old token must be void at once. A rival must get the lock with a higher token, but only after the TTL. */
export async function checkHandover(desk: Desk, { bucket, path, token, fence, untilMs }: HeldLock): Promise<void> {
  const write = await desk.ask('PUT', `${bucket}/fenced`, { headers: [['x-amz-meta-copyset-lock', fence]] });
  const renewal = await desk.ask('PUT', `${path}&token=${token}`);
  checkEqual([write.status, renewal.status], [412, 412], 'a write and a renewal with the old token');
  if (now() > untilMs - 5_000) throw new Error('The case needs a lock with a longer TTL.');
  const request = `${path}&ttl=3`;
  for (; now() < untilMs - 1_000; await sleep(500)) {
    const { status } = await desk.ask('POST', request);
    check(status !== 200 || now() >= untilMs, `${desk.node.name} refuses a lock that its earlier holder still has`);
  }
  const { body } = await desk.until('the lock', () => desk.request('POST', request));
  const next = JSON.parse(body.toString()) as Grant;
  check(next.token > token, 'the next holder gets a higher token');
  // A bucket with a lock cannot be deleted. The lock may also have expired by now.
  await desk.ask('DELETE', `${path}&token=${next.token}`);
}
