/** Reads, writes or copies many objects with one request (docs/batches.md). These operations are Copyset's own. */
import { present } from '../../../base/assert.ts';
import { computeInSteps } from '../../../base/async/steps.ts';
import { hex } from '../../../base/bytes.ts';
import { entriesIn, exactNames, minioHeaders, minioNames, receiveArchive } from '../batch/archive.ts';
import { readEntries, sharedHeaders } from '../batch/entries.ts';
import { describeAll, download } from '../batch/reads.ts';
import { aboutEntries, indexReply, writeAll } from '../batch/writes.ts';
import { computingMd5 } from '../body.ts';
import { toFailure } from '../errors.ts';
import { quoteEtag } from '../fields/object-headers.ts';
import { type AnyOperation, type Call, emptyReply, errorReply, holding, type Operation } from '../operation.ts';
import type { BucketTarget, ObjectTarget } from '../request.ts';

const anyBatch = { level: 'bucket', method: 'POST', headers: sharedHeaders, authorizesKeys: true } as const;
const reading = {
  ...anyBatch,
  action: 's3:GetObject',
  versionAction: 's3:GetObjectVersion',
  body: 'document',
} as const;
const uploading = {
  ...anyBatch,
  action: 's3:PutObject',
  body: 'archive',
  batchOf: { name: 'PutObject', method: 'PUT' },
} as const;

function runnerOf({ entryRunner }: Call) {
  return present(entryRunner, 'the runner of a batch');
}

/** POST /bucket?copyset-get. */
const getBatch = {
  ...reading,
  name: 'GetCopysetBatch',
  when: { query: { 'copyset-get': true } },
  batchOf: { name: 'GetObject', method: 'GET' },
  handle: async (call) => await download(call, await readEntries(call.body), runnerOf(call)),
} as const satisfies Operation<BucketTarget>;

/** POST /bucket?copyset-head. */
const headBatch = {
  ...reading,
  name: 'HeadCopysetBatch',
  when: { query: { 'copyset-head': true } },
  batchOf: { name: 'HeadObject', method: 'HEAD' },
  handle: async (call) => await describeAll(await readEntries(call.body), runnerOf(call)),
} as const satisfies Operation<BucketTarget>;

/** POST /bucket?copyset-copy. */
const copyBatch = {
  ...anyBatch,
  name: 'CopyCopysetBatch',
  when: { query: { 'copyset-copy': true } },
  action: 's3:PutObject',
  body: 'document',
  batchOf: { name: 'CopyObject', method: 'PUT' },
  handle: async (call) => await indexReply(await writeAll(await readEntries(call.body), runnerOf(call))),
} as const satisfies Operation<BucketTarget>;

/** POST /bucket?copyset-put. */
const putBatch = {
  ...uploading,
  name: 'PutCopysetBatch',
  when: { query: { 'copyset-put': true } },
  async handle(call) {
    using held = new DisposableStack();
    const runner = runnerOf(call);
    const { members } = await receiveArchive({ body: call.body, runner, held, mayLackEnd: false });
    const answers = await writeAll(await entriesIn(members, exactNames), runner);
    return holding(await indexReply(answers), held);
  },
} as const satisfies Operation<BucketTarget>;

/**
 * PUT /bucket/key with MinIO's header. Its clients expect the reply to PutObject, so they get the error of the first
 * entry that has failed. The key in the URL has no effect.
 */
const extractArchive = {
  ...uploading,
  name: 'PutObjectExtract',
  level: 'object',
  method: 'PUT',
  when: { header: 'x-amz-meta-snowball-auto-extract', headerValue: 'true' },
  headers: [...sharedHeaders, ...minioHeaders],
  async handle(call) {
    using held = new DisposableStack();
    const [runner, naming] = [runnerOf(call), minioNames(call.headers)];
    // MinIO's SDK for Go writes no end.
    const { sent, members } = await receiveArchive({ body: call.body, runner, held, mayLackEnd: true });
    const etag = quoteEtag(hex(await computeInSteps(computingMd5([sent]))));
    const answers = await writeAll(await entriesIn(members, naming), runner);
    const failures = answers.flatMap(({ key, error }) => (error === undefined ? [] : { key, ...toFailure(error) }));
    // A last file that was held back is never the cause.
    const cause = failures.find(({ code }) => code !== 'OperationAborted') ?? failures[0];
    if (cause === undefined) return { ...emptyReply(200, { etag }), ...aboutEntries(answers) };
    const key = cause.key.slice(0, 1024);
    const message = `${failures.length} of ${answers.length} files were not stored, such as ${key}: ${cause.message}`;
    const about = { resource: `/${call.target.bucket}`, requestId: call.origin.requestId };
    return { ...errorReply({ ...cause, message }, about), ...aboutEntries(answers) };
  },
} as const satisfies Operation<ObjectTarget>;

export const batchOperations: readonly AnyOperation[] = [getBatch, headBatch, putBatch, copyBatch, extractArchive];
