/** Copyset's own operations on checkpoints and their rules. docs/checkpoints.md describes the requests. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { utf8 } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import type { CheckpointRule, ClientCommit, CommitResult } from '../../../contracts/checkpoints/contract.ts';
import type { S3Client, S3SiteOptions } from '../client.ts';
import type { RequestSender, S3Request } from '../wire/request-sender.ts';
import type { S3Response } from '../wire/response.ts';

const maxReplyBytes = 64 * MiB;
const onRules = { 'copyset-checkpoint-rules': '' };
const onCheckpoints = { 'copyset-checkpoints': '' };

export function checkpointOperations(sender: RequestSender) {
  const get = <T>(bucket: string, query: NonNullable<S3Request['query']>, options: S3SiteOptions = {}) => {
    const headers = options.atHome ? [['x-copyset-read', 'home'] as const] : [];
    return sender.send({ method: 'GET', bucket, query, headers }, readJson<T>, options);
  };
  const listCheckpointRules = async (bucket: string, options?: CallOptions) =>
    (await get<{ rules: CheckpointRule[] }>(bucket, onRules, options)).rules;
  return {
    listCheckpointRules,
    changeCheckpointRules: async (bucket, change, options) => {
      // An endpoint that ignores the unknown parameter would create or delete the bucket, so a read comes first.
      await listCheckpointRules(bucket, options);
      const request: S3Request =
        'put' in change
          ? { method: 'PUT', bucket, query: onRules, body: utf8(JSON.stringify(change.put)) }
          : { method: 'DELETE', bucket, query: { ...onRules, pattern: change.remove } };
      await sender.do(request, options);
    },
    listCheckpoints: (bucket, { prefix, after, rule }, options) =>
      get(bucket, { ...onCheckpoints, prefix, after, rule: rule && JSON.stringify(rule) }, options),
    latestCheckpoint: (bucket, prefix, options) => get(bucket, { ...onCheckpoints, prefix, view: 'latest' }, options),
    checkpointProgress: (bucket, prefix, options) => get(bucket, { ...onCheckpoints, prefix, view: 'one' }, options),
    commitCheckpoint: (bucket, request, options) =>
      sender
        .send({ method: 'POST', bucket, query: commitQuery(request) }, readJson<CommitResult>, options)
        .catch(explain),
  } satisfies Partial<S3Client>;
}

/** The store words its refusal of a commit for people, so the name of the request would only distract from it. */
function explain(cause: unknown): never {
  if (!isCopysetError(cause, 'request.invalid') || !cause.details.explanation) throw cause;
  throw new CopysetError(cause.code, String(cause.details.explanation), { cause, details: cause.details });
}

function commitQuery(request: ClientCommit): NonNullable<S3Request['query']> {
  const target = { 'copyset-commit': '', prefix: request.path };
  if ('isCopied' in request) return { ...target, copied: 'true', etags: request.etags };
  const { step, isRollback, expected, lastFile, isAnyOrder, allowsSmaller, data, notes } = request;
  const flags = { rollback: isRollback, 'any-order': isAnyOrder, 'allow-smaller': allowsSmaller || undefined };
  const provenance = { data: data && JSON.stringify(data.urls), hub: data?.hub, notes: notes && JSON.stringify(notes) };
  const fields = { step, ...expected, 'last-file': lastFile, ...flags, ...provenance };
  return { ...target, ...Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, value?.toString()])) };
}

async function readJson<T>(response: S3Response): Promise<T> {
  const text = Buffer.from(await response.bytes(maxReplyBytes)).toString();
  if (response.header('content-type') === 'application/json') return JSON.parse(text) as T;
  throw new CopysetError('unsupported', 'the endpoint knows no checkpoints; use the endpoint of a Copyset store');
}
