/** Selects the S3 requests that belong in the audit log. */

import { type S3Code, s3Codes } from '../../api/s3/errors.ts';
import type { RequestRecord } from '../../api/s3/http/request-record.ts';
import type { AuditEntry } from '../../base/observe/audit.ts';

/**
 * The actions that change only object data. All other changes count as administrative, so that a new operation is
 * audited by default.
 */
const dataActions: ReadonlySet<RequestRecord['action']> = new Set([
  's3:AbortMultipartUpload',
  's3:DeleteObject',
  's3:DeleteObjectTagging',
  's3:DeleteObjectVersion',
  's3:DeleteObjectVersionTagging',
  's3:PutObject',
  's3:PutObjectTagging',
  's3:PutObjectVersionTagging',
] as const);

const readMethods = ['GET', 'HEAD', 'OPTIONS'];

/**
 * Returns the audit entries for a request. Refused requests and administrative changes are always audited. Writes and
 * deletes of objects are audited only with `includesWrites`. DeleteObjects gets one entry per object.
 */
export function auditEntries(record: RequestRecord, includesWrites: boolean): readonly AuditEntry[] {
  const { requestId, accessKeyId, operation, method, action, versionId, code, error, objects } = record;
  // The home decides a forwarded request and records the result.
  if (record.forwardedTo !== undefined && code === undefined) return [];
  // A client that waits for a lock asks for it several times a second.
  if (code === 'LockHeld') return [];
  // The Hub API also reads with POST.
  const isChange = operation !== undefined && !readMethods.includes(method) && action !== 's3:GetObject';
  const recordsAll = isChange && (includesWrites || !dataActions.has(action));
  if (!recordsAll && code === undefined && objects === undefined) return [];
  const resource = resourceOf(record);
  const results = objects ?? [{ key: undefined, action, versionId, code, reason: error?.message }];
  const entries = results.map((each) => ({
    request_id: requestId,
    who: accessKeyId ?? 'anonymous',
    action: each.action ?? method,
    operation,
    resource: each.key === undefined ? resource : `${resource}/${each.key}`,
    version_id: each.versionId,
    copy_source: record.copySource,
    result: resultOf(each.code, record),
    code: each.code,
    reason: each.reason,
    source: record.remoteAddress,
    via_site: record.forwardedBy,
  }));
  return entries.filter(({ result }) => recordsAll || result === 'refused');
}

/**
 * Builds the resource name from the parsed target. The raw path would lack the bucket of a virtual-hosted request, and
 * its encoding could disguise the key.
 */
function resourceOf({ target, path }: RequestRecord): string {
  if (target === undefined || target.level === 'service') return path;
  return target.level === 'bucket' ? `/${target.bucket}` : `/${target.bucket}/${target.key}`;
}

/**
 * These statuses do not mean that the request was refused. They say that the object is missing, has another ETag, or is
 * shorter.
 */
const objectStatuses = [404, 412, 416];

/**
 * Classifies a request by its error code. The HTTP status that was sent is unreliable: a refusal can come after status
 * 200, or after the client has disconnected.
 */
function resultOf(code: string | undefined, { operation }: RequestRecord): AuditEntry['result'] {
  if (code === undefined) return 'ok';
  const { status } = s3Codes[code as S3Code];
  if (status >= 500) return code === 'NotImplemented' ? 'refused' : 'failed';
  return operation !== undefined && objectStatuses.includes(status) ? 'failed' : 'refused';
}
