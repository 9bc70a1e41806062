/** Objects that a tenant protects: with object lock, with encryption, or by waiting for other sites. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { S3Answer } from '../../support/client.ts';
import { rootKey } from '../deployment/deployment.ts';
import { publishedBucket } from '../deployment/plan.ts';
import { namedKey } from '../deployment/tenants.ts';
import { now } from '../timeline.ts';
import { isSuccess, type Tenant } from './endpoints.ts';
import { type Action, beginWrite, chooseRange, deleteInBatch, readBack, write } from './objects.ts';
import { documentOf, ownKeyHeaders } from './session.ts';

const bypass = [['x-amz-bypass-governance-retention', 'true']] as const;
/** No clock of a run reaches either date. */
const retainedUntil = { date: '2070-01-01T00:00:00.000Z', earlier: '2069-01-01T00:00:00.000Z' };

/** Locks a version, and then tries to remove it with the strongest means that the lock must resist. */
export const lockVersion: Action = async (session, random) => {
  const { world, tenant } = session;
  const protection = session.deal(random, 'object lock', ['compliance', 'governance', 'legal hold'] as const);
  const mode = protection === 'compliance' ? 'COMPLIANCE' : 'GOVERNANCE';
  const key = `${tenant.name}/locked/${world.history.objects.length}`;
  const object = beginWrite(session, random, { key });
  const lock = { 'x-amz-object-lock-mode': mode, 'x-amz-object-lock-retain-until-date': retainedUntil.date };
  const locking = session.begin(key);
  if (!(await write(session, object, Object.entries(lock)))) return false;
  const version = `${key}?versionId=${object.versionId}`;
  const hold = documentOf('<LegalHold><Status>ON</Status></LegalHold>');
  if (protection === 'legal hold' && !isSuccess(await session.s3('PUT', `${version}&legal-hold`, hold))) return false;
  const headers = { ...lock, ...(protection === 'legal hold' && { 'x-amz-object-lock-legal-hold': 'ON' }) };
  object.lock = { headers, request: { ...locking, returnedMs: now() } };
  const root = session.as({ name: 'root', ...rootKey });
  const attacker = protection === 'governance' ? session : root;
  const retain = (newMode: string, date: string) => {
    const retention = `<Retention><Mode>${newMode}</Mode><RetainUntilDate>${date}</RetainUntilDate></Retention>`;
    return attacker.s3('PUT', `${version}&retention`, documentOf(retention, bypass));
  };
  const answers: S3Answer[] = [
    await root.s3('DELETE', version),
    await attacker.s3('DELETE', version, { headers: bypass }),
    await deleteInBatch(attacker, [`<Key>${key}</Key><VersionId>${object.versionId}</VersionId>`], bypass),
    await root.s3(
      'PUT',
      '?versioning',
      documentOf('<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>'),
    ),
  ];
  if (protection !== 'legal hold') answers.push(await retain(mode, retainedUntil.earlier));
  if (protection === 'compliance') answers.push(await retain('GOVERNANCE', retainedUntil.date));
  const text = `${session.endpoint.host.name} has ignored the ${protection} of ${object.bucket}/${key}.`;
  if (answers.some(isSuccess))
    world.history.breaches.push({ promise: 'retention', text, reliesOn: [{ ...locking, returnedMs: now() }] });
  return answers.every(({ status }) => status >= 200 && status < 500);
};

/** The labels of the objects that no disk may have as plaintext begin with these words. */
export const secretLabel = 'top secret';

/** Only the second tenant uses SSE-C, and not in the published bucket, because no target can copy such objects. */
export const encrypt: Action = async (given, random) => {
  const { world, bucket } = given;
  const session = given.as(world.tenants[1] as Tenant);
  const key = `${session.tenant.name}/secret/${world.history.objects.length}`;
  const kind = session.deal(random, 'encryption', [
    'AES256',
    'aws:kms',
    ...(bucket.name === publishedBucket ? [] : ['own key']),
  ]);
  const hasOwnKey = kind === 'own key';
  const headers = hasOwnKey ? {} : { 'x-amz-server-side-encryption': kind };
  const object = beginWrite(session, random, { key, label: `${secretLabel} ${key}`, headers, hasOwnKey });
  const named = kind === 'aws:kms' ? ([['x-amz-server-side-encryption-aws-kms-key-id', namedKey]] as const) : [];
  if (!(await write(session, object, hasOwnKey ? ownKeyHeaders(key) : named))) return false;
  await session.read(object, '', chooseRange(object, random));
  if (!hasOwnKey) return await readBack(session, object);
  const other = session.elsewhere(random);
  const answers = [
    await other.s3('GET', key),
    await other.s3('GET', key, { headers: ownKeyHeaders('a guess') }),
    await other.s3('PUT', `${key}-copy`, { headers: [['x-amz-copy-source', `/${bucket.name}/${key}`]] }),
  ];
  if (answers.some(isSuccess))
    world.timeline.report('isolation', `${other.endpoint.host.name} serves ${bucket.name}/${key} without its key.`);
  return await readBack(session, object);
};

/** Asks what `copyset wait` asks, and reads the object at once in each site that is said to have it. */
export const waitForSites: Action = async (session, random) => {
  const { deployment, history } = session.world;
  const object = beginWrite(session, random);
  if (!(await write(session, object))) return false;
  for (const pauseMs of [0, 100, 1_000, 5_000]) {
    await sleep(pauseMs);
    const asOfMs = now();
    const { status, headers } = await session.s3('HEAD', object.key);
    if (status !== 200) return false;
    const sites = String(headers['x-copyset-durable-in']).split(',');
    const state = headers['x-amz-replication-status'];
    if (state === 'COMPLETED' && sites.length < Number(headers['x-copyset-site-count']))
      session.reportWrong(object, 'state of replication');
    for (const { name } of deployment.sites) {
      if (!sites.includes(name) || name === object.site || history.isIndependent(object.bucket, name)) continue;
      const reader = session.elsewhere(random, name);
      const isPresent = await reader.exists(object);
      const where = `at ${reader.endpoint.host.name}, although ${session.endpoint.host.name} called it durable there`;
      if (isPresent !== undefined) reader.record({ object, isPresent, asOfMs, kind: 'assurance', where });
    }
    if (state !== 'PENDING') return true;
  }
  return false;
};

/** Everyone may read a public object, but neither change it, nor read its copy or what replaces it. */
export const publish: Action = async (session, random) => {
  const { world, tenant, bucket, endpoint } = session;
  const key = `${tenant.name}/public/${random.integer(2 ** 31)}`;
  const stranger = session.elsewhere(random, endpoint.site).as({ ...world.hostile, proof: 'none' });
  const request = session.begin(key);
  if (!isSuccess(await session.s3('PUT', key, documentOf('public', [['x-amz-acl', 'public-read']])))) return false;
  const isPublic = isSuccess(await stranger.s3('GET', key));
  await session.s3('PUT', `${key}-copy`, { headers: [['x-amz-copy-source', `/${bucket.name}/${key}`]] });
  const answers = [await stranger.s3('PUT', key, documentOf('defaced')), await stranger.s3('GET', `${key}-copy`)];
  const withdraw = session.deal(random, 'withdrawal', [
    () => session.s3('PUT', key, documentOf('private')),
    () => session.s3('PUT', `${key}?acl`, documentOf('', [['x-amz-acl', 'private']])),
  ]);
  if (!isSuccess(await withdraw())) return false;
  answers.push(await stranger.s3('GET', key));
  const text = `${stranger.endpoint.host.name} has allowed a stranger more than the ACL of ${bucket.name}/${key} does.`;
  if (answers.some(isSuccess))
    world.history.breaches.push({ promise: 'isolation', text, reliesOn: [{ ...request, returnedMs: now() }] });
  return isPublic;
};
