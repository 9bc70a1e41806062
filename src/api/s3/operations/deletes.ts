/** Deletes objects and versions, one or many per request. */

import { mapBounded } from '../../../base/async/promises.ts';
import { Steps } from '../../../base/async/steps.ts';
import { utf8 } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { XmlFields } from '../../../contracts/s3/write-xml.ts';
import type { Deletion } from '../../../store/object/store.ts';
import { readDocument } from '../body.ts';
import { accessDenied, s3Error, toFailure } from '../errors.ts';
import { conditionOf, writeCondition } from '../fields/conditions.ts';
import { fenceHeader, readFence } from '../fields/fence.ts';
import { bypasses, bypassHeader } from '../fields/object-lock.ts';
import { versionHeaders, versionIdField } from '../fields/values.ts';
import {
  type AnyOperation,
  type Call,
  emptyReply,
  longXmlReply,
  type ObjectResult,
  type Operation,
} from '../operation.ts';
import { type BucketTarget, keyFromBytes, type ObjectTarget } from '../request.ts';
import { readXml, type XmlElement } from '../xml.ts';
import { conditionPermissions, etagPermissions, writeConditionValues } from './permissions.ts';

/** DELETE /bucket/key. Deleting a missing object succeeds. */
const deleteObject = {
  name: 'DeleteObject',
  level: 'object',
  method: 'DELETE',
  query: ['versionId'],
  headers: ['if-match', fenceHeader, bypassHeader],
  action: 's3:DeleteObject',
  versionAction: 's3:DeleteObjectVersion',
  additionalPermissions: conditionPermissions,
  conditionValues: ({ headers }) => writeConditionValues(writeCondition(headers)),
  body: 'none',
  async handle({ target, query, headers, store, may, origin, signal }) {
    const options = { signal, origin, versionId: versionIdField(query), condition: writeCondition(headers) };
    const bypassesGovernance = bypasses({ headers, may });
    const deletion = await store.delete(target.bucket, target.key, { ...options, bypassesGovernance });
    const marker: Readonly<Record<string, string>> = deletion.isDeleteMarker ? { 'x-amz-delete-marker': 'true' } : {};
    return emptyReply(204, { ...marker, ...versionHeaders(deletion) });
  },
} as const satisfies Operation<ObjectTarget>;

const maxKeys = 1000;
/** The reply repeats each key and version id, even an invalid one. Valid ones are shorter than this. */
const maxObjectLength = 1536;
const maxParallel = 16;
/** Deletes that wait for a standby spend their time on the link, so more of them run at once. */
const maxParallelWithStandby = 128;

/**
 * POST /bucket?delete. Every key is authorized, deleted and reported separately. If another site is needed and missing,
 * the whole request fails, because clients repeat a request with status 503 but not a key with an error. It also
 * fails if its lock is lost, because few clients look at the result of each key.
 */
const deleteObjects = {
  name: 'DeleteObjects',
  level: 'bucket',
  method: 'POST',
  when: { query: { delete: true } },
  headers: [fenceHeader, bypassHeader],
  action: 's3:DeleteObject',
  versionAction: 's3:DeleteObjectVersion',
  authorizesKeys: true,
  body: 'document',
  async handle(call) {
    const document = await readXml(await readDocument(call.body), 'Delete');
    document.expectOnly('Object', 'Quiet');
    const objects = document.all('Object');
    if (objects.length === 0 || objects.length > maxKeys) {
      throw s3Error('MalformedXML', `<Delete> must contain 1 to ${maxKeys} objects`);
    }
    if (objects.some(({ children }) => children.reduce((sum, { text }) => sum + text.length, 0) > maxObjectLength))
      throw s3Error('KeyTooLongError', `The values of an <Object> have more than ${maxObjectLength} characters`);
    const isQuiet = document.textOf('Quiet') === 'true';
    const isFenced = readFence(call.headers) !== undefined;
    const { replicaOf, hasStandby, removesOnlyAtHome } = await call.store.headBucket(call.target.bucket, call);
    const needsHome = (object: XmlElement) =>
      object.all('ETag').length > 0 || (removesOnlyAtHome === true && object.all('VersionId').length > 0);
    if (replicaOf !== undefined && (isFenced || objects.some(needsHome))) {
      // Nothing has been deleted yet, so the whole request can still be forwarded.
      const { home } = replicaOf;
      throw new CopysetError('site.not_home', `Only the home site ${home} decides these deletes`, {
        details: { home },
      });
    }
    const steps = new Steps();
    let failure: CopysetError | undefined;
    const outcomes = await mapBounded(objects, hasStandby ? maxParallelWithStandby : maxParallel, async (object) => {
      if (steps.isPauseDue()) await steps.pause();
      if (failure !== undefined) return [];
      const outcome = await deleteOne(call, object);
      call.audit?.add(outcome.result, outcome);
      if (endsRequest(outcome.error)) failure ??= outcome.error;
      return [outcome];
    });
    const results = outcomes.flat();
    const shown = results.filter(({ result }) => !isQuiet || result.code !== undefined).map(({ element }) => element);
    const all = results.map(({ result }) => result);
    const changedKeys = all.filter(({ code }) => decidedCodes.includes(code)).map(({ key }) => key);
    return { ...(await longXmlReply('DeleteResult', shown)), objects: all, changedKeys, failure };
  },
} as const satisfies Operation<BucketTarget>;

/** A result with one of these error codes tells the client the state of the key. */
const decidedCodes = [undefined, 'PreconditionFailed', 'NoSuchKey'];

function endsRequest(error: unknown): error is CopysetError {
  if (!isCopysetError(error)) return false;
  if (error.details.what === 'lock' || error.details.what === 'audit') return true;
  return ['site.not_home', 'site.unreachable', 'site.refused'].includes(error.code);
}

/** The result of deleting one key. `element` is the `<Deleted>` or `<Error>` element of the response. */
type Outcome = {
  readonly element: XmlFields;
  readonly result: ObjectResult;
  readonly error?: unknown;
  readonly wasTried: boolean;
};

async function deleteOne(call: Call<BucketTarget>, object: XmlElement): Promise<Outcome> {
  const { target, store, may, signal } = call;
  const requested = { Key: object.textOf('Key') ?? '', VersionId: object.textOf('VersionId') || undefined };
  const versionId = requested.VersionId;
  const action = versionId === undefined ? deleteObjects.action : deleteObjects.versionAction;
  let wasTried = false;
  try {
    object.expectOnly('Key', 'VersionId', 'ETag');
    const key = keyFromBytes(utf8(requested.Key));
    const condition = conditionOf(object.textOf('ETag'), undefined, readFence(call.headers));
    const values = { 's3:VersionId': versionId, ...writeConditionValues(condition) };
    const denied = [{ action, values }, ...etagPermissions(condition)].find(
      (permission) => !may({ ...permission, resource: { bucket: target.bucket, key } }),
    );
    if (denied !== undefined) throw accessDenied(denied.action);
    const scope = { resource: { bucket: target.bucket, key }, values };
    const options = { signal, versionId, condition, origin: call.origin, bypassesGovernance: bypasses(call, scope) };
    await call.audit?.awaitCapacity();
    wasTried = true;
    const deletion = await store.delete(target.bucket, key, options);
    const element = { Deleted: { ...requested, ...marker(deletion) } };
    return { element, wasTried, result: { key, action, versionId: versionId ?? deletion.versionId } };
  } catch (error) {
    const { code, message } = toFailure(error);
    const element = { Error: { ...requested, Code: code, Message: message } };
    const locked = isCopysetError(error, 'object.locked') && { isLocked: true };
    return {
      element,
      wasTried,
      error,
      result: { key: requested.Key, action, versionId, code, reason: message, ...locked },
    };
  }
}

/** Describes the delete marker that was created or removed. */
function marker({ isDeleteMarker, versionId }: Deletion): XmlFields {
  return isDeleteMarker ? { DeleteMarker: true, DeleteMarkerVersionId: versionId } : {};
}

export const deleteOperations: readonly AnyOperation[] = [deleteObject, deleteObjects];
