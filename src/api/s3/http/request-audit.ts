/**
 * Selects the S3 requests that belong in the audit log. Refusals, administrative changes, and writes that decide who
 * may read an object (access-changes.ts) always do. Other writes and deletes do only with `includesWrites`.
 */

import { throwIfAborted } from '../../../base/async/abort.ts';
import type { AuditEntry, AuditLog, AuditQueue } from '../../../base/observe/audit.ts';
import { anonymousTeam } from '../../../base/teams/team.ts';
import type { BeginAccessChange } from '../access-changes.ts';
import { type S3Code, s3Codes } from '../errors.ts';
import type { ObjectAudit, ObjectResult } from '../operation.ts';
import type { Outcome, RequestRecord } from './request-record.ts';

export type S3Audit = { readonly log: AuditLog; readonly includesWrites: boolean };

/**
 * The actions that change only object data. All other changes count as administrative, so that a new operation is
 * audited by default.
 */
const dataActions: ReadonlySet<RequestRecord['action']> = new Set([
  's3:AbortMultipartUpload',
  's3:DeleteObject',
  's3:DeleteObjectVersion',
  's3:PutObject',
] as const);

/** These operations need only the actions above, but they decide who sees a repository, or destroy its history. */
const hubAdministration: ReadonlySet<string> = new Set([
  'HubCreateRepository',
  'HubDeleteRepository',
  'HubMoveRepository',
  'HubPrune',
  'HubSettings',
  'HubSquash',
]);

const readMethods = ['GET', 'HEAD', 'OPTIONS'];
/** Further refused objects of a request are summed up by action and error code. */
const maxRefusalLines = 10;

type Audited = {
  readonly method: string;
  readonly outcome: Outcome;
  readonly signal: AbortSignal;
  /** Returns what is known about the request so far. */
  readonly record: () => RequestRecord;
  readonly onWait: () => void;
};

/** Records the changes of one request as soon as they are made, so that nothing depends on its reply. */
export class RequestAudit implements ObjectAudit {
  /** Whether the request needs no line from `noteRequest`. */
  isRecorded = false;
  readonly #audit: S3Audit;
  readonly #request: Audited;
  #begun: AuditQueue | undefined;
  #admitted: Promise<void> | undefined;
  #ofObjects: RequestRecord | undefined;
  #refusals = 0;
  readonly #sums = new Map<string, AuditEntry>();

  constructor(audit: S3Audit, request: Audited) {
    this.#audit = audit;
    this.#request = request;
  }

  /** Call this when the request is authorized, and before it changes anything. Only the first call can wait. */
  begin(): Promise<void> | undefined {
    if (this.#begun !== undefined) return undefined;
    const admit = () => {
      this.#begun = this.#queue();
    };
    this.#admitted ??= this.awaitCapacity()?.then(admit);
    if (this.#admitted === undefined) admit();
    return this.#admitted;
  }

  readonly beginAccessChange: BeginAccessChange = (access) => {
    // The work of a late reply can outlive its request, whose line could then no longer be written.
    throwIfAborted(this.#request.signal);
    this.#request.outcome.access = access;
    return this.begin();
  };

  awaitCapacity(): Promise<void> | undefined {
    const queue = this.#queue();
    const waiting = queue && this.#audit.log.awaitCapacity(queue, this.#request);
    if (waiting !== undefined) this.#request.onWait();
    return waiting;
  }

  add(object: ObjectResult, { wasTried }: { readonly wasTried: boolean }): void {
    const queue = this.#queue();
    if (queue === undefined && object.code === undefined) return;
    this.#ofObjects ??= this.#request.record();
    const { key, action, versionId, code, reason } = object;
    const whole = entryOf({ ...this.#ofObjects, action, code });
    const own = { ...whole, resource: `${whole.resource}/${key}`, version_id: versionId, reason };
    const entry = wasTried && !object.isLocked ? this.#unlessCutOff(own) : own;
    if (entry.result !== 'refused') {
      if (wasTried && queue !== undefined) this.#audit.log.change(queue, entry);
    } else if (++this.#refusals <= maxRefusalLines) {
      this.#audit.log.note(entry, this.#request.outcome.team);
    } else {
      const kind = `${action} ${code}`;
      this.#sums.set(kind, { ...whole, count: (this.#sums.get(kind)?.count ?? 0) + 1 });
    }
  }

  /** Call this when the work has ended, however it did. It may be called again. */
  end(): void {
    const { outcome, record } = this.#request;
    for (const sum of this.#sums.values()) this.#audit.log.note(sum, outcome.team);
    this.#sums.clear();
    if (this.#begun === undefined || this.isRecorded) return;
    this.isRecorded = true;
    const ended = record();
    if (!needsNoLine(ended)) this.#audit.log.change(this.#begun, this.#unlessCutOff(entryOf(ended)));
  }

  /** Work that was interrupted may have taken effect, so it must not look like a refusal. */
  #unlessCutOff(entry: AuditEntry): AuditEntry {
    // The hub checks further permissions between the steps of its work.
    const isCutOff = this.#request.signal.aborted || hubAdministration.has(entry.operation ?? '');
    return entry.result === 'refused' && isCutOff ? { ...entry, result: 'failed' } : entry;
  }

  #queue(): AuditQueue | undefined {
    return queueOf(this.#request.method, this.#request.outcome, this.#audit);
  }
}

/** Records a request that has not begun a change: a refusal, a failed attempt, or the renewal or release of a lock. */
export function noteRequest(audit: S3Audit, record: RequestRecord): void {
  if (record.isAudited === true || needsNoLine(record)) return;
  const isChange = queueOf(record.method, record, audit) !== undefined;
  if (record.code === undefined && (!isChange || record.objects !== undefined)) return;
  const entry = entryOf(record);
  const team = record.team === anonymousTeam ? undefined : record.team;
  if (isChange || entry.result === 'refused') audit.log.note(entry, team);
}

/** The home records a forwarded request. And a client that waits for a lock asks for it several times a second. */
function needsNoLine({ forwardedTo, code }: RequestRecord): boolean {
  return (forwardedTo !== undefined && code === undefined) || code === 'LockHeld';
}

/** Returns undefined unless the request is a change that must be audited. */
function queueOf(
  method: string,
  { operation, action, access, team = anonymousTeam }: Pick<Outcome, 'operation' | 'action' | 'access' | 'team'>,
  { includesWrites }: S3Audit,
): AuditQueue | undefined {
  if (operation === undefined) return undefined;
  if (action?.startsWith('sts:')) return `sessions ${team}`;
  // The Hub API also reads with POST.
  if (readMethods.includes(method) || action === 's3:GetObject') return undefined;
  if (!dataActions.has(action) || hubAdministration.has(operation) || access !== undefined) return `settings ${team}`;
  return includesWrites ? `writes ${team}` : undefined;
}

function entryOf(record: RequestRecord): AuditEntry {
  return {
    request_id: record.requestId,
    who: record.accessKeyId ?? 'anonymous',
    action: record.action ?? record.method,
    operation: record.operation,
    resource: resourceOf(record),
    version_id: record.versionId,
    copy_source: record.copySource,
    ...(record.access && { input: record.access }),
    result: resultOf(record),
    code: record.code,
    reason: record.error?.message,
    source: record.remoteAddress,
    via_site: record.forwardedBy,
  };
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
function resultOf({ code, operation }: RequestRecord): AuditEntry['result'] {
  if (code === undefined) return 'ok';
  const { status } = s3Codes[code as S3Code];
  if (status >= 500) return code === 'NotImplemented' ? 'refused' : 'failed';
  return operation !== undefined && objectStatuses.includes(status) ? 'failed' : 'refused';
}
