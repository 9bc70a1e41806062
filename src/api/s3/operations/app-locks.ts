/**
 * Locks with which applications exclude each other (docs/locks.md). These operations are Copyset's own, and are not S3
 * Object Lock. A key that may write an object may take the lock of the same name. Replies are JSON, and errors are
 * S3's.
 */
import { encodeInSteps } from '../../../base/async/steps.ts';
import { objectPieces } from '../../../base/text/json.ts';
import type { LockInfo } from '../../../store/object/app-lock-contract.ts';
import { s3Error } from '../errors.ts';
import { printFence } from '../fields/fence.ts';
import { countField, isoTime } from '../fields/values.ts';
import { type AnyOperation, type Call, emptyReply, jsonReply, type Operation } from '../operation.ts';
import { requirePublicPrefix } from '../private-repositories.ts';
import type { BucketTarget, ObjectTarget } from '../request.ts';
import { createsNoObject } from './permissions.ts';

const onLock = {
  level: 'object',
  when: { query: { 'copyset-lock': true } },
  action: 's3:PutObject',
  conditionValues: () => createsNoObject,
  body: 'none',
} as const;

const ttlSeconds = { min: 0, max: Number.POSITIVE_INFINITY, default: 30 };

/** POST /bucket/name?copyset-lock. It does not wait, so a contender uses no resources between its attempts. */
const acquireLock = {
  ...onLock,
  name: 'AcquireCopysetLock',
  method: 'POST',
  query: ['holder', 'ttl'],
  async handle({ target: { bucket, key: name }, query, store, requester, signal }) {
    const ttlMs = 1000 * countField(query, 'ttl', ttlSeconds);
    const lock = { bucket, name, ttlMs, holder: query.get('holder') || undefined };
    return jsonReply(describe(await store.acquireLock(lock, { signal, accessKey: requester.key })));
  },
} as const satisfies Operation<ObjectTarget>;

/** PUT /bucket/name?copyset-lock&token. */
const renewLock = {
  ...onLock,
  name: 'RenewCopysetLock',
  method: 'PUT',
  query: ['token'],
  isUrgent: true,
  handle: async (call) => jsonReply(describe(await call.store.renewLock(heldLock(call), { signal: call.signal }))),
} as const satisfies Operation<ObjectTarget>;

/** DELETE /bucket/name?copyset-lock&token. */
const releaseLock = {
  ...onLock,
  name: 'ReleaseCopysetLock',
  method: 'DELETE',
  query: ['token'],
  isUrgent: true,
  async handle(call) {
    await call.store.releaseLock(heldLock(call), { signal: call.signal });
    return emptyReply(204);
  },
} as const satisfies Operation<ObjectTarget>;

const locksPerPage = 1000;

/** GET /bucket?copyset-locks. `next` in the reply is the value of `after` for the next page. */
const listLocks = {
  name: 'ListCopysetLocks',
  level: 'bucket',
  method: 'GET',
  when: { query: { 'copyset-locks': true } },
  query: ['after', 'prefix'],
  action: 's3:ListBucket',
  conditionValues: ({ query }) => ({ 's3:prefix': query.get('prefix') }),
  body: 'none',
  async handle({ target, query, store, identity, requester, signal }) {
    const page = { prefix: query.get('prefix') ?? '', after: query.get('after') ?? '', limit: locksPerPage };
    requirePublicPrefix(identity, page.prefix);
    const locks = await store.listLocks(target.bucket, page, { requester, signal });
    const json = objectPieces({ next: locks[locksPerPage - 1]?.name }, 'locks', locks.values().map(describe));
    const bytes = await encodeInSteps(json, { signal });
    return { status: 200, headers: { 'content-type': 'application/json' }, body: { kind: 'bytes', bytes } };
  },
} as const satisfies Operation<BucketTarget>;

function heldLock({ target: { bucket, key: name }, query }: Call<ObjectTarget>) {
  const text = query.get('token') ?? '';
  if (/^\d+$/.test(text) && Number.isSafeInteger(Number(text))) return { bucket, name, token: Number(text) };
  throw s3Error('InvalidArgument', 'token must be the number that the lock was granted with');
}

function describe(lock: LockInfo) {
  const { name, token, holder, ttlMs, acquiredAtMs } = lock;
  return { name, token, fence: printFence(lock), holder, ttl: ttlMs / 1000, acquiredAt: isoTime(acquiredAtMs) };
}

export const appLockOperations: readonly AnyOperation[] = [acquireLock, renewLock, releaseLock, listLocks];
