/** Clients in all sites compete for conditional writes and for locks. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Random } from '../../../src/base/random.ts';
import type { HeaderList } from '../../support/s3-signer.ts';
import type { Request } from '../checks/history.ts';
import { chance } from '../deployment/plan.ts';
import { now } from '../timeline.ts';
import { isSuccess } from './endpoints.ts';
import { type Action, deleteInBatch } from './objects.ts';
import type { Session } from './session.ts';
import { completeUpload, uploadParts } from './uploads.ts';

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

/** Two clients act at the same moment, because requests that arrive at random would hardly ever overlap. */
export function withRival(action: Action): Action {
  return async (session, random) =>
    (await Promise.all([action(session, random), action(session.elsewhere(random), random)])).includes(true);
}

type TextWrite = { readonly key: string; readonly text: string; readonly headers: HeaderList };

/** Writes the text with one of the operations that accept conditions and tokens. */
async function writeText(session: Session, random: Random, { key, text, headers }: TextWrite) {
  const body = Buffer.from(text);
  const way = session.deal(random, `write with ${headers[0]?.[0]}`, ['put', 'put', 'put', 'copy', 'upload']);
  const upload = way === 'upload' ? await uploadParts(session, key, [{ body }]) : undefined;
  if (upload !== undefined) return await completeUpload(session, key, upload, headers);
  const source = `${session.tenant.name}/registers/${text}`;
  const isCopied = way === 'copy' && isSuccess(await session.s3('PUT', source, { body }));
  const from = ['x-amz-copy-source', `/${session.bucket.name}/${source}`] as const;
  return await session.s3('PUT', key, isCopied ? { headers: [...headers, from] } : { body, headers });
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
  const answer = await writeText(session, random, { key, text: value, headers: [condition] });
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

/** Takes the bucket's lock, and releases it, renews it or lets it expire. Another client asks for it meanwhile. */
export const lock: Action = async (session, random) => {
  const grant = await acquire(session);
  if (grant === undefined) return false;
  const { tenure, path, fence } = grant;
  const ending = session.deal(random, 'lock', ['release', 'renewal', 'expiry']);
  await sleep(random.integer(2_000));
  const sentMs = now();
  if (ending === 'release') {
    tenure.toMs = Math.min(tenure.toMs, sentMs);
    if (!isSuccess(await session.s3('DELETE', path))) return true;
    if (chance(random, 0.5)) await acquire(session.elsewhere(random));
  } else {
    if (ending === 'renewal' && isSuccess(await session.s3('PUT', path))) tenure.toMs = sentMs + ttlSeconds * 1000;
    await sleep(Math.max(0, tenure.toMs - now() - 200));
    await acquire(session.elsewhere(random));
    await sleep(2_000);
    if ((await acquire(session)) === undefined) return true;
  }
  await useOldToken(session.elsewhere(random), random, fence, { ...tenure, calledMs: sentMs, returnedMs: now() });
  return true;
};

async function acquire(session: Session) {
  const { world, tenant, bucket, endpoint } = session;
  const path = `${tenant.name}/lock?copyset-lock`;
  const askedMs = now();
  const granted = await session.s3('POST', `${path}&ttl=${ttlSeconds}`);
  if (granted.status !== 200) return undefined;
  const { token, fence } = JSON.parse(granted.body.toString()) as { token: number; fence: string };
  const toMs = askedMs + ttlSeconds * 1000;
  const tenure = { bucket: bucket.name, site: endpoint.site, token, askedMs, fromMs: now(), toMs };
  world.history.tenures.push(tenure);
  return { tenure, fence, path: `${path}&token=${token}` };
}

/** `ending` has released the lock, or has granted it again. */
async function useOldToken(session: Session, random: Random, fence: string, ending: Request): Promise<void> {
  const key = `${session.tenant.name}/fenced`;
  const headers = [['x-amz-meta-copyset-lock', fence]] as const;
  const late = session.begin(key);
  const answers = [
    await writeText(session, random, { key, text: 'late', headers }),
    await session.s3('DELETE', key, { headers }),
    await deleteInBatch(session, [`<Key>${key}</Key>`], headers),
  ];
  session.world.timeline.count(
    'check: an old token of a lock',
    answers.some(({ status }) => status === 412),
  );
  if (!answers.some(isSuccess)) return;
  const text = `${session.endpoint.host.name} accepted the old token ${fence} in ${session.bucket.name}.`;
  session.world.history.breaches.push({
    promise: 'exclusion',
    text,
    reliesOn: [ending, { ...late, returnedMs: now() }],
  });
}
