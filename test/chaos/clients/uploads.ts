/** Multipart uploads. */
import { type Ask, findText, type S3Answer } from '../../support/client.ts';
import type { HeaderList } from '../../support/s3-signer.ts';
import type { StoredObject } from '../checks/history.ts';
import { now } from '../timeline.ts';
import { isSuccess } from './endpoints.ts';
import { type Action, beginWrite, chooseSource, describe, endWrite, readBack } from './objects.ts';
import { contentOf, type Session } from './session.ts';

const minPartBytes = 5 * 2 ** 20;
/** Garbage collection runs at least twice in this time. */
const openMs = 20_000;

type Upload = { readonly id: string; readonly etags: readonly string[] };

/** Begins an upload, and sends the last part first. Returns undefined if a request fails. */
export async function uploadParts(
  session: Session,
  key: string,
  parts: readonly Partial<Ask>[],
  headers: HeaderList = [],
): Promise<Upload | undefined> {
  const id = findText((await session.s3('POST', `${key}?uploads`, { headers })).body.toString(), 'UploadId');
  if (id === undefined) return undefined;
  const etags: string[] = [];
  for (const [at, part] of [...parts.entries()].reverse()) {
    const answer = await session.s3('PUT', `${key}?partNumber=${at + 1}&uploadId=${id}`, part);
    if (!isSuccess(answer)) return undefined;
    etags[at] = findText(answer.body.toString(), 'ETag') ?? answer.etag;
  }
  return { id, etags };
}

export function completeUpload(
  session: Session,
  key: string,
  { id, etags }: Upload,
  headers: HeaderList = [],
): Promise<S3Answer> {
  const parts = etags.map((etag, at) => `<Part><PartNumber>${at + 1}</PartNumber><ETag>${etag}</ETag></Part>`);
  const body = Buffer.from(`<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`);
  return session.s3('POST', `${key}?uploadId=${id}`, { body, headers });
}

async function writeInParts(session: Session, object: StoredObject, parts: readonly Partial<Ask>[]): Promise<boolean> {
  const upload = await uploadParts(session, object.key, parts, describe(object));
  return upload !== undefined && endWrite(object, await completeUpload(session, object.key, upload));
}

/** The first part is replaced, and a second one is left out of the completion, which the client then repeats. */
export const putInParts: Action = async (session, random) => {
  const object = beginWrite(session, random);
  const draft = { body: Buffer.from('draft') };
  const { id } = (await uploadParts(session, object.key, [draft, draft], describe(object))) ?? {};
  if (id === undefined) return false;
  const path = `${object.key}?partNumber=1&uploadId=${id}`;
  const part = await session.elsewhere(random).s3('PUT', path, { body: contentOf(object) });
  const complete = () => completeUpload(session, object.key, { id, etags: [part.etag] });
  if (!isSuccess(part) || !endWrite(object, await complete())) return false;
  await complete();
  await readBack(session, object);
  return true;
};

/** The second part is copied from a range in the middle of another object, which is then deleted. */
export const putInTwoParts: Action = async (session, random) => {
  const object = beginWrite(session, random, { bytes: minPartBytes + 100_000 });
  const content = contentOf(object);
  const firstBytes = minPartBytes + random.integer(1_000);
  const source = `${session.tenant.name}/sources/${object.key}`;
  const padded = Buffer.concat([Buffer.alloc(70_000), content.subarray(firstBytes), Buffer.alloc(1)]);
  if (!isSuccess(await session.s3('PUT', source, { body: padded }))) return false;
  const headers = [
    ['x-amz-copy-source', `/${object.bucket}/${source}`],
    ['x-amz-copy-source-range', `bytes=70000-${padded.length - 2}`],
  ] as const;
  if (!(await writeInParts(session, object, [{ body: content.subarray(0, firstBytes) }, { headers }]))) return false;
  await session.s3('DELETE', source);
  await session.read(object, '', [firstBytes - 10, firstBytes + 10]);
  return true;
};

/** Copies a whole object or its beginning, which is the content of a shorter one with the same label. */
export const copyPart: Action = async (session, random) => {
  const source = chooseSource(session, random);
  if (source === undefined) return false;
  const bytes = session.deal(random, 'part copy', [source.bytes, random.integer(source.bytes + 1)]);
  const object = beginWrite(session, random, { bytes, label: source.label });
  const headers: [string, string][] = [['x-amz-copy-source', `/${source.bucket}/${source.key}`]];
  if (bytes < source.bytes) headers.push(['x-amz-copy-source-range', `bytes=0-${contentOf(object).length - 1}`]);
  return await writeInParts(session, object, [{ headers }]);
};

/** Leaves an upload open while faults happen and garbage is collected, and completes the older ones. */
export const uploadSlowly: Action = async (session, random) => {
  const { uploads } = session.world.history;
  await finishUploads(session, now() - openMs);
  const object = beginWrite(session, random, { bytes: 70_000 + random.integer(70_000) });
  const part = session.begin(object.key);
  const upload = await uploadParts(session, object.key, [{ body: contentOf(object) }], describe(object));
  if (upload === undefined) return false;
  uploads.push({ object, id: upload.id, etag: upload.etags[0] ?? '', part: { ...part, returnedMs: now() } });
  return true;
};

/** Completes the uploads of the session's bucket and site that are older than `beforeMs`. */
export async function finishUploads(session: Session, beforeMs: number): Promise<void> {
  const { world, bucket, endpoint } = session;
  const { uploads, breaches } = world.history;
  for (;;) {
    const at = uploads.findIndex(
      ({ part }) => part.bucket === bucket.name && part.site === endpoint.site && part.returnedMs < beforeMs,
    );
    const [upload] = at === -1 ? [] : uploads.splice(at, 1);
    if (upload === undefined) return;
    const { object, id, etag, part } = upload;
    const owner = session.as(world.tenants.find(({ name }) => name === object.tenant) ?? session.tenant);
    Object.assign(object.write, { calledMs: now() });
    const answer = await completeUpload(owner, object.key, { id, etags: [etag] });
    world.timeline.count('check: an old upload can be completed', endWrite(object, answer));
    if (isSuccess(answer)) await readBack(owner, object);
    // "If that site stops accepting writes, as when the home moves, only a standby can continue the upload."
    const isLost = answer.body.includes('InvalidPart') || (bucket.mode === 'local' && answer.status === 404);
    const text = `${endpoint.host.name} has lost the upload of ${bucket.name}/${object.key}: ${owner.lastFailure}`;
    if (isLost) breaches.push({ promise: 'data', text, reliesOn: [part] });
  }
}
