/**
 * Receives large files with Git LFS (github.com/git-lfs/git-lfs/blob/main/docs/api/batch.md).
 *
 * 1. The client announces hashes and sizes, and gets URLs for the files that the repository lacks. It calls these URLs
 *    without its token, so each of them carries a token that is valid for that one file.
 * 2. It sends each file in one request.
 *
 * Clients also offer to send a file in parts, but get the transfer `basic`. Parts arrive in any order, so the store
 * could neither cut them at the tensors nor verify the file's hash while they arrive.
 */

import * as v from 'valibot';
import type { Reply } from '../../../api/s3/operation.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { Steps } from '../../../base/async/steps.ts';
import { objectPieces } from '../../../base/text/json.ts';
import type { Repository } from '../hub-bucket.ts';
import { findContents, incomingKey, type LargeFile, maxFileBytes, storeIncoming } from '../incoming.ts';
import { longJsonReply } from '../replies.ts';
import { checked, readJson } from '../request-body.ts';
import type { HubCall, Route } from '../route.ts';
import { slowJsonReply } from '../slow-reply.ts';
import { findWritable } from '../writable.ts';

const urlLifetimeMs = 48 * 60 * 60 * 1000;

const sha256 = v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/));
const size = v.pipe(v.number(), v.safeInteger(), v.minValue(0), v.maxValue(maxFileBytes));

const batchSchema = v.object({
  operation: v.literal('upload', 'Copyset supports Git LFS only for uploads; download files with `hf download`'),
  objects: v.pipe(v.array(v.object({ oid: sha256, size })), v.maxLength(1000)),
});

async function batch(call: HubCall): Promise<Reply> {
  const repository = await findWritable(call);
  const { objects } = await readJson(call, batchSchema);
  await call.require('s3:PutObject', ...objects.map(({ oid }) => incomingKey(repository, oid)));
  const files = objects.map(({ oid, size }) => ({ sha256: oid, size }));
  const contents = await findContents(call, repository, files);
  const steps = new Steps();
  const answers = await mapBounded(files, 16, async (file, at) => {
    if (steps.isPauseDue()) await steps.pause(call);
    const object = { oid: file.sha256, size: file.size };
    if (contents[at] !== undefined) return object;
    return { ...object, authenticated: true, actions: { upload: { href: uploadUrl(call, repository, file) } } };
  });
  const headers = { 'content-type': 'application/vnd.git-lfs+json' };
  return await longJsonReply(objectPieces({ transfer: 'basic' }, 'objects', answers), headers);
}

function uploadUrl(call: HubCall, repository: Repository, file: LargeFile): string {
  const path = `/api/${repository.type}/${repository.id}/lfs/${file.sha256}/${file.size}`;
  const token = call.scopedToken(path, urlLifetimeMs)?.token;
  return `${call.endpoint}${path}${token === undefined ? '' : `?token=${token}`}`;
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

const file = '/api/:type/:id/lfs/:sha256/:size';

export const lfsRoutes: readonly Route[] = [
  { name: 'HubLfsBatch', methods: ['POST'], path: '/:repo.git/info/lfs/objects/batch', isWrite: true, handle: batch },
  { name: 'HubLfsUpload', methods: ['PUT'], path: file, isWrite: true, handle: receiveFile },
];
