/** What honest tenants do with objects. Each action returns whether the store has carried it out. */
import { pick, type Random } from '../../../src/base/random.ts';
import { findText, type S3Answer } from '../../support/client.ts';
import type { StoredObject } from '../checks/history.ts';
import { chance } from '../deployment/plan.ts';
import { now } from '../timeline.ts';
import { isSuccess } from './endpoints.ts';
import { contentOf, type Session } from './session.ts';

export type Action = (session: Session, random: Random) => Promise<boolean>;

export const folders = ['a', 'b', 'c'];
const minPartBytes = 5 * 2 ** 20;

/** Most objects fit the catalog or one block, which a code splits from 128 KiB on. A few have several blocks. */
function chooseBytes({ world }: Session, random: Random): number {
  if (world.plan.traffic === 'light')
    return chance(random, 0.01) ? 1_100_000 : random.integer(pick(random, [200, 20_000, 40_000, 40_000, 200_000]));
  return random.integer(chance(random, 0.02) ? 2_500_000 : pick(random, [200, 20_000, 300_000]));
}

export function beginWrite(session: Session, random: Random, content: Partial<StoredObject> = {}): StoredObject {
  const { world, tenant, bucket, endpoint } = session;
  const key = content.key ?? `${tenant.name}/${pick(random, folders)}/${world.history.objects.length}`;
  const object = {
    tenant: tenant.name,
    bucket: bucket.name,
    key,
    site: endpoint.site,
    bytes: content.bytes ?? chooseBytes(session, random),
    label: content.label ?? key,
    write: { calledMs: now(), returnedMs: Infinity },
  };
  world.history.objects.push(object);
  return object;
}

export function endWrite(object: StoredObject, answer: S3Answer): boolean {
  if (!isSuccess(answer)) return false;
  object.write.returnedMs = now();
  object.versionId = answer.headers['x-amz-version-id'] as string | undefined;
  return true;
}

/** The tenant's acknowledged objects whose state the session's site must know. */
function knownObjects({ world, tenant, bucket, endpoint }: Session): StoredObject[] {
  return world.history.objects.filter(
    (each) =>
      each.tenant === tenant.name &&
      each.bucket === bucket.name &&
      each.write.returnedMs < Infinity &&
      (each.site === endpoint.site || bucket.readsLatest),
  );
}

/** Recent objects are the most likely ones to be mishandled. */
export function chooseObject(objects: readonly StoredObject[], random: Random): StoredObject | undefined {
  return objects.length === 0 ? undefined : pick(random, chance(random, 0.5) ? objects.slice(-2) : objects);
}

export async function readBack(session: Session, object: StoredObject): Promise<boolean> {
  const asOfMs = now();
  const isPresent = await session.exists(object);
  if (isPresent !== undefined) session.record({ object, isPresent, asOfMs });
  return isPresent !== undefined;
}

export async function put(session: Session, random: Random, bytes = chooseBytes(session, random)): Promise<boolean> {
  const object = beginWrite(session, random, { bytes });
  const headers = chance(random, 0.3) ? ([['if-none-match', '*']] as const) : [];
  if (!endWrite(object, await session.s3('PUT', object.key, { body: contentOf(object), headers }))) return false;
  if (chance(random, 0.5)) await readBack(session, object);
  return true;
}

export const putInParts: Action = async (session, random) => {
  const hasTwoParts = chance(random, session.world.plan.traffic === 'heavy' ? 0.04 : 0.01);
  const object = beginWrite(session, random, hasTwoParts ? { bytes: minPartBytes + 1000 } : {});
  const upload = findText((await session.s3('POST', `${object.key}?uploads=`)).body.toString(), 'UploadId');
  if (upload === undefined) return false;
  const content = contentOf(object);
  let parts = '';
  for (let number = 1; (number - 1) * minPartBytes < content.length; number++) {
    const body = content.subarray((number - 1) * minPartBytes, number * minPartBytes);
    const part = await session.s3('PUT', `${object.key}?partNumber=${number}&uploadId=${upload}`, { body });
    if (!isSuccess(part)) return false;
    parts += `<Part><PartNumber>${number}</PartNumber><ETag>${part.etag}</ETag></Part>`;
  }
  const body = Buffer.from(`<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`);
  return endWrite(object, await session.s3('POST', `${object.key}?uploadId=${upload}`, { body }));
};

export const copy: Action = async (session, random) => {
  const source = chooseObject(knownObjects(session), random);
  if (source === undefined) return false;
  const object = beginWrite(session, random, { bytes: source.bytes, label: source.label });
  const headers = [['x-amz-copy-source', `/${source.bucket}/${source.key}`]] as const;
  return endWrite(object, await session.s3('PUT', object.key, { headers }));
};

export const get: Action = async (session, random) => {
  const object = chooseObject(knownObjects(session), random);
  return object !== undefined && (await readBack(session, object));
};

export const remove: Action = async (session, random) => {
  const live = knownObjects(session).filter(({ site, deletion }) => site === session.endpoint.site && !deletion);
  const object = chooseObject(live, random);
  if (object === undefined) return false;
  object.deletion = { calledMs: now(), returnedMs: Infinity };
  // The audit checks that the locked version has survived this attempt.
  if (session.bucket.versioning === 'object lock' && object.versionId !== undefined)
    await session.s3('DELETE', `${object.key}?versionId=${object.versionId}`);
  const answer = await session.s3('DELETE', object.key);
  if (answer.status === 403) delete object.deletion;
  if (!isSuccess(answer) || object.deletion === undefined) return false;
  object.deletion.returnedMs = now();
  return true;
};

export const list: Action = async (session, random) => {
  const prefix = `${session.tenant.name}/${pick(random, folders)}/`;
  const asOfMs = now();
  const { status, body } = await session.s3('GET', `?list-type=2&prefix=${encodeURIComponent(prefix)}`);
  if (status !== 200 || !body.includes('<IsTruncated>false')) return false;
  const where = `in a listing at ${session.endpoint.host.name}`;
  for (const object of knownObjects(session).filter(({ key }) => key.startsWith(prefix)))
    session.record({ object, isPresent: body.includes(`<Key>${object.key}</Key>`), asOfMs, where });
  return true;
};

/** Adds a file to the tenant's private repository. */
export const commit: Action = async (session, random) => {
  const { name } = session.tenant;
  if (knownObjects(session).length === 0)
    await session.hub('POST', 'api/repos/create', [{ organization: name, name: 'model', private: true }]);
  const object = beginWrite(session, random, { bytes: random.integer(8_000) });
  const lines = [
    { key: 'header', value: { summary: object.key } },
    { key: 'file', value: { path: object.key, encoding: 'base64', content: contentOf(object).toString('base64') } },
  ];
  const answer = await session.hub('POST', `api/models/${name}/model/commit/main`, lines);
  return answer.body.includes('commitOid') && endWrite(object, answer);
};
