/**
 * Receives large files with Git LFS (github.com/git-lfs/git-lfs/blob/main/docs/api/batch.md).
 *
 * 1. The client announces hashes and sizes, and gets URLs for the files that the repository lacks. It calls these URLs
 *    without its token, so each of them carries a token that is valid for that one file.
 * 2. It sends a file in one request, or in parts and then a completion. The parts belong to an open multipart upload,
 *    which the store reads once more in the completion, to verify the hash.
 */

import * as v from 'valibot';
import type { Reply } from '../../../api/s3/operation.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { Steps } from '../../../base/async/steps.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { parseId, type UploadId } from '../../../base/ids.ts';
import { objectPieces } from '../../../base/json.ts';
import { MiB } from '../../../base/units.ts';
import type { UploadPath } from '../../../store/object/store.ts';
import { hubError } from '../errors.ts';
import type { Repository } from '../hub-bucket.ts';
import {
  findContents,
  headersWithHash,
  incomingKey,
  type LargeFile,
  storeIncoming,
  streamedBody,
  wrongContent,
} from '../incoming.ts';
import { findPlace, placeMemoryBytes } from '../part-places.ts';
import { jsonReply, longJsonReply } from '../replies.ts';
import { checked, readJson } from '../request-body.ts';
import type { HubCall, Route } from '../route.ts';
import { slowJsonReply } from '../slow-reply.ts';
import { findWritable } from '../writable.ts';

const urlLifetimeMs = 48 * 60 * 60 * 1000;
const maxPartBytes = 4096 * MiB;
/** The reply to a batch has a URL for each part. */
const maxPartsPerBatch = 30_000;

/** A file has at most ten parts, unless they would be too large. The end of each may keep a block from being shared. */
function partsOf(size: number) {
  const partBytes = Math.min(maxPartBytes, Math.max(16, Math.ceil(size / 10 / MiB)) * MiB);
  return { partBytes, count: Math.ceil(size / partBytes) };
}

const sha256 = v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/));
const size = v.pipe(v.number(), v.safeInteger(), v.minValue(0), v.maxValue(10_000 * maxPartBytes));

const batchSchema = v.object({
  operation: v.literal('upload', 'Copyset supports Git LFS only for uploads; download files with `hf download`'),
  transfers: v.nullish(v.array(v.string()), []),
  objects: v.pipe(v.array(v.object({ oid: sha256, size })), v.maxLength(1000)),
});

async function batch(call: HubCall): Promise<Reply> {
  const repository = await findWritable(call);
  const { transfers, objects } = await readJson(call, batchSchema);
  await call.require('s3:PutObject', ...objects.map(({ oid }) => incomingKey(repository, oid)));
  const mayUseParts = transfers.includes('multipart');
  if (objects.reduce((sum, each) => sum + partsOf(each.size).count, 0) > maxPartsPerBatch)
    throw hubError('TooLarge', 'These files are too large for one request. Upload fewer files at a time');
  const files = objects.map(({ oid, size }) => ({ sha256: oid, size }));
  const contents = await findContents(call, repository, files);
  const steps = new Steps();
  const answers = await mapBounded(files, 16, async (file, at) => {
    if (steps.isPauseDue()) await steps.pause(call);
    const object = { oid: file.sha256, size: file.size };
    if (contents[at] !== undefined) return object;
    return {
      ...object,
      authenticated: true,
      actions: { upload: await uploadAction(call, repository, file, mayUseParts) },
    };
  });
  const transfer = mayUseParts ? 'multipart' : 'basic';
  const headers = { 'content-type': 'application/vnd.git-lfs+json' };
  return await longJsonReply(objectPieces({ transfer }, 'objects', answers), headers);
}

async function uploadAction(call: HubCall, repository: Repository, file: LargeFile, mayUseParts: boolean) {
  const { store, name, options } = call.bucket;
  const path = `/api/${repository.type}/${repository.id}/lfs/${file.sha256}/${file.size}`;
  const token = call.scopedToken(path, urlLifetimeMs)?.token;
  const urlOf = (rest: string) => `${call.endpoint}${path}${rest}${token === undefined ? '' : `?token=${token}`}`;
  const { partBytes, count } = partsOf(file.size);
  if (!mayUseParts || count <= 1) return { href: urlOf('') };
  const headers = headersWithHash(file.sha256);
  const id = await store.createUpload(name, incomingKey(repository, file.sha256), { ...options, headers });
  const parts = Array.from({ length: count }, (_, at) => [at + 1, urlOf(`/${id}/${at + 1}`)] as const);
  return { href: urlOf(`/${id}`), header: { chunk_size: String(partBytes), ...Object.fromEntries(parts) } };
}

const digits = v.pipe(v.string(), v.digits(), v.transform(Number));
const fileSchema = v.object({ sha256, size: v.pipe(digits, size) });

async function receiveFile(call: HubCall): Promise<Reply> {
  const received = Promise.withResolvers<void>();
  const repository = await findWritable(call);
  const file = { ...checked(fileSchema, call.params), onReceived: received.resolve };
  const storing = storeIncoming(call, repository, file, call.source);
  // A standby may still lack most of a large file when its last byte has arrived.
  return await slowJsonReply(
    call,
    storing.then(() => ({})),
    received.promise,
  );
}

async function findUpload(call: HubCall) {
  const repository = await findWritable(call);
  const file = checked(fileSchema, call.params);
  const id = parseId<UploadId>(call.params.upload ?? '');
  if (id === undefined) throw hubError('BadRequest', 'The id of the upload is malformed');
  const upload: UploadPath = { bucket: call.bucket.name, key: incomingKey(repository, file.sha256), id };
  await call.require('s3:PutObject', upload.key);
  return { repository, file, upload, ...partsOf(file.size) };
}

async function receivePart(call: HubCall): Promise<Reply> {
  const { file, upload, partBytes, count } = await findUpload(call);
  const number = checked(v.pipe(digits, v.minValue(1), v.maxValue(count)), call.params.part);
  const offset = (number - 1) * partBytes;
  const memory = call.holdBody(placeMemoryBytes);
  const finding = findPlace(call.bucket, upload, { offset, fileBytes: file.size }, memory);
  const place = await finding.finally(() => memory[Symbol.dispose]());
  const body = streamedBody(call.source, Math.min(partBytes, file.size - offset));
  const { etag } = await call.bucket.store.putPart(upload, number, body, { ...call.bucket.options, place });
  return jsonReply({}, { etag: `"${etag}"` });
}

/** The client's list of parts is ignored, because the hash says more. */
async function completeFile(call: HubCall): Promise<Reply> {
  const { repository, file, upload, count } = await findUpload(call);
  const { store, options } = call.bucket;
  await call.readBody();
  const complete = async () => {
    try {
      const { parts } = await store.listParts(upload, 0, { ...options, limit: count });
      if (parts.length < count)
        throw hubError('BadRequest', `Only ${parts.length} of ${count} parts have arrived. Send the others first`);
      const named = parts.map(({ number, etag }) => ({ number, etag }));
      await store.completeUpload(upload, { parts: named, bytes: file.size }, options);
    } catch (error) {
      if (isCopysetError(error, 'request.digest_mismatch')) {
        await store.abortUpload(upload, options);
        throw wrongContent(file);
      }
      const isRepeated = isCopysetError(error, 'not_found') && (await findContents(call, repository, [file]))[0];
      if (!isRepeated) throw error;
    }
    return {};
  };
  return await slowJsonReply(call, complete());
}

const file = '/api/:type/:id/lfs/:sha256/:size';

export const lfsRoutes: readonly Route[] = [
  { name: 'HubLfsBatch', methods: ['POST'], path: '/:repo.git/info/lfs/objects/batch', isWrite: true, handle: batch },
  { name: 'HubLfsUpload', methods: ['PUT'], path: file, isWrite: true, handle: receiveFile },
  { name: 'HubLfsUploadPart', methods: ['PUT'], path: `${file}/:upload/:part`, isWrite: true, handle: receivePart },
  { name: 'HubLfsComplete', methods: ['POST'], path: `${file}/:upload`, isWrite: true, handle: completeFile },
];
