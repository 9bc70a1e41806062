/** The actions of honest tenants on objects. Each action returns whether the store has carried it out. */
import { hash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { crc32 } from 'node:zlib';
import { pick, type Random, shuffled } from '../../../src/base/random.ts';
import { type Ask, findText, type S3Answer } from '../../support/client.ts';
import { type HeaderList, unsignedChunks } from '../../support/s3-signer.ts';
import type { StoredObject } from '../checks/history.ts';
import { chance, localBucketOf } from '../deployment/plan.ts';
import { now } from '../timeline.ts';
import { isSuccess } from './endpoints.ts';
import { contentOf, documentOf, Session } from './session.ts';
import { formOf } from './signatures.ts';

export type Action = (session: Session, random: Random) => Promise<boolean>;

/** Tenants copy and delete only the objects in these folders. */
export const folders = ['a', 'b', 'c'];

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
    ...content,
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
  if ([400, 403, 412].includes(answer.status)) object.isRefused = true;
  if (!isSuccess(answer)) return false;
  object.etag = findText(answer.body.toString(), 'ETag') ?? answer.etag;
  object.write.returnedMs = now();
  object.versionId = answer.headers['x-amz-version-id'] as string | undefined;
  return true;
}

/** The tenant's acknowledged objects whose state the session's site must know. */
export function knownObjects({ world, tenant, bucket, endpoint }: Session): StoredObject[] {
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

/** Chooses an object that may be copied, and whose state the session's site must know. */
export function chooseSource(session: Session, random: Random): StoredObject | undefined {
  return chooseObject(knownObjects(session).filter(isDisposable), random);
}

function isDisposable({ key, deletion }: StoredObject): boolean {
  return deletion === undefined && folders.includes(key.split('/')[1] ?? '');
}

/** Gives a new object metadata and a tag, and returns their headers. */
export function describe(object: StoredObject): HeaderList {
  object.tag = hash('md5', object.key).slice(0, 8);
  object.headers = { 'content-type': `text/x-${object.tag}`, 'x-amz-meta-origin': object.key, ...object.headers };
  return [...Object.entries(object.headers), ['x-amz-tagging', `note=${object.tag}`]];
}

/** Sends an unconditional PUT for an object from `beginWrite`. */
export async function write(session: Session, object: StoredObject, headers: HeaderList = []): Promise<boolean> {
  object.write.isOrdinary = true;
  const request = documentOf(contentOf(object), [...describe(object), ...headers]);
  return endWrite(object, await session.s3('PUT', object.key, request));
}

/** The SDKs of AWS send streams like this, with the checksum of `intact` at the end. */
function inChunks(body: Buffer, intact = body): Partial<Ask> {
  const name = 'x-amz-checksum-crc32';
  const checksum = Buffer.alloc(4);
  checksum.writeUInt32BE(crc32(intact));
  const chunks = [body.subarray(0, 10_000), body.subarray(10_000)].filter(({ length }) => length > 0);
  return {
    body: unsignedChunks(chunks, [name, checksum.toString('base64')]),
    payload: 'STREAMING-UNSIGNED-PAYLOAD-TRAILER',
    headers: [
      ['content-encoding', 'aws-chunked'],
      ['x-amz-decoded-content-length', String(body.length)],
      ['x-amz-trailer', name],
    ],
  };
}

export async function put(session: Session, random: Random, bytes = chooseBytes(session, random)): Promise<boolean> {
  const object = beginWrite(session, random, { bytes });
  const { endpoint, tenant } = session;
  const body = contentOf(object);
  const way = session.deal(random, 'put', [
    () => write(session, object),
    async () => endWrite(object, await session.s3('PUT', object.key, inChunks(body))),
    () => write(session.as({ ...tenant, proof: 'presigned' }), object),
    async () => endWrite(object, await session.s3('PUT', object.key, { body, headers: [['if-none-match', '*']] })),
    async () => endWrite(object, await session.send(formOf(endpoint, tenant, { ...object, content: body }))),
  ]);
  if (!(await way())) return false;
  if (chance(random, 0.5)) await readBack(session, object);
  return true;
}

/** Garbage collection runs between the first block of this object and its commit. */
export const putSlowly: Action = async (session, random) => {
  const object = beginWrite(session, random, { bytes: 1_100_000 });
  return endWrite(
    object,
    await session.s3('PUT', object.key, { body: contentOf(object), lastByteAfter: sleep(17_000) }),
  );
};

/** Writes the content of a deleted object, whose blocks garbage collection may be deleting just now. */
export const putAgain: Action = async (session, random) => {
  const deleted = knownObjects(session).filter(({ deletion, bytes }) => deletion !== undefined && bytes < 2_000_000);
  const source = chooseObject(deleted, random);
  return await write(session, beginWrite(session, random, source && { bytes: source.bytes, label: source.label }));
};

/** A bit flips on the way. If the store accepts the object, the next read finds wrong bytes. */
export const putDamaged: Action = async (session, random) => {
  const object = beginWrite(session, random);
  const body = contentOf(object);
  body.writeUInt8(body.readUInt8(body.length - 1) ^ 1, body.length - 1);
  const intact = contentOf(object);
  const request = session.deal<Partial<Ask>>(random, 'checksum', [
    { ...documentOf(intact), body },
    { body, headers: [['x-amz-checksum-sha256', hash('sha256', intact, 'base64')]] },
    { body, payload: hash('sha256', intact) },
    inChunks(body, intact),
  ]);
  const answer = await session.s3('PUT', object.key, request);
  endWrite(object, answer);
  await readBack(session, object);
  return answer.status === 400;
};

/** Half of the copies are renames, after which only the copy keeps the blocks from being collected. */
export const copy: Action = async (session, random) => {
  const source = chooseSource(session, random);
  if (source === undefined) return false;
  const { world, tenant, endpoint } = session;
  const local = world.deployment.plan.buckets.find(({ name }) => name === localBucketOf(endpoint.site));
  const target = local && chance(random, 0.3) ? new Session(world, tenant, local, endpoint) : session;
  const { bytes, label, tag, headers = {} } = source;
  const object = beginWrite(target, random, { bytes, label, tag, headers });
  object.write.isOrdinary = true;
  const from = ['x-amz-copy-source', `/${source.bucket}/${source.key}`] as const;
  if (!endWrite(object, await target.s3('PUT', object.key, { headers: [from] }))) return false;
  if (source.site === endpoint.site && !source.deletion && chance(random, 0.5)) await removeOne(session, source);
  return true;
};

export const get: Action = async (session, random) => {
  const object = chooseObject(knownObjects(session), random);
  const reader = chance(random, 0.2) ? session.as({ ...session.tenant, proof: 'presigned with version 2' }) : session;
  return object !== undefined && (await readBack(reader, object));
};

/** Ranges begin and end near the borders of chunks and blocks, or anywhere. */
export function chooseRange({ bytes }: StoredObject, random: Random): [number, number] {
  const choose = () => {
    const unit = pick(
      random,
      [1, 1, 2 ** 16, 2 ** 20].filter((each) => each <= bytes + 1),
    );
    return Math.max(0, unit * (1 + random.integer(Math.floor((bytes + 1) / unit))) + random.integer(3) - 1);
  };
  const ends = [choose(), choose()];
  return [Math.min(...ends), Math.max(...ends)];
}

/** Reads a range of one of the largest objects of the tenant, whichever site has written it. */
export const getRange: Action = async (session, random) => {
  const { world, tenant, bucket } = session;
  const own = world.history.objects.filter((each) => each.tenant === tenant.name && each.bucket === bucket.name);
  const live = own.filter(({ write, deletion }) => write.returnedMs < Infinity && !deletion);
  const object = chooseObject(
    live.sort((left, right) => left.bytes - right.bytes),
    random,
  );
  return object !== undefined && (await session.read(object, '', chooseRange(object, random))).status === 206;
};

function removable(session: Session): StoredObject[] {
  return knownObjects(session).filter((each) => each.site === session.endpoint.site && isDisposable(each));
}

async function removeOne(session: Session, object: StoredObject): Promise<boolean> {
  const deletion = { calledMs: now(), returnedMs: Infinity, isOrdinary: true };
  object.deletion = deletion;
  // The audit checks that the locked version has survived this attempt.
  if (session.bucket.versioning === 'object lock' && object.versionId !== undefined)
    await session.s3('DELETE', `${object.key}?versionId=${object.versionId}`);
  const answer = await session.s3('DELETE', object.key);
  if (answer.status === 403) delete object.deletion;
  if (!isSuccess(answer)) return false;
  deletion.returnedMs = now();
  await readBack(session, object);
  return true;
}

export const remove: Action = async (session, random) => {
  const object = chooseObject(removable(session), random);
  return object !== undefined && (await removeOne(session, object));
};

/** The status is 200 even if a key is refused, but `isSuccess` also looks for an error in the body. */
export function deleteInBatch(session: Session, entries: readonly string[], headers?: HeaderList): Promise<S3Answer> {
  const objects = entries.map((entry) => `<Object>${entry}</Object>`).join('');
  return session.s3('POST', '?delete', documentOf(`<Delete>${objects}</Delete>`, headers));
}

/** The first of three objects has a condition that fails, and so must stay. */
export const removeInBatch: Action = async (session, random) => {
  const objects = shuffled(random, removable(session)).slice(0, 3);
  if (objects.length === 0) return false;
  const spared = objects.length === 3 ? objects.splice(0, 1) : [];
  for (const object of objects) object.deletion = { calledMs: now(), returnedMs: Infinity };
  const { status, body } = await deleteInBatch(session, [
    ...spared.map(({ key }) => `<Key>${key}</Key><ETag>"${'0'.repeat(32)}"</ETag>`),
    ...objects.map(({ key }) => `<Key>${key}</Key>`),
  ]);
  const entries = status === 200 ? (body.toString().match(/<Deleted>.*?<\/Deleted>/gs) ?? []) : [];
  const deleted = objects.filter(({ key }) => entries.some((entry) => findText(entry, 'Key') === key));
  for (const { deletion } of deleted) if (deletion !== undefined) deletion.returnedMs = now();
  return deleted.length === objects.length;
};

/** Changes whose conditions do not hold must leave the object as it is. */
export const failCondition: Action = async (session, random) => {
  const object = chooseSource(session, random);
  if (object === undefined) return false;
  const headers = [['if-match', `"${'0'.repeat(32)}"`]] as const;
  const method = session.deal(random, 'condition', ['PUT', 'DELETE']);
  const { status } = await session.s3(method, object.key, { headers, body: Buffer.alloc(0) });
  await readBack(session, object);
  return status === 412;
};
