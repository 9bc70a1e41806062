/**
 * The contract of the audit log, and the format of its lines. No input can push a change out of it:
 *
 * - Every field has a limit.
 * - Lines about changes wait for the reader in queues, each of which only one team or administrator can fill. They are
 *   never dropped. Instead, a change does not begin while its queue is full.
 * - Refusals and other notes never wait. They have separate memory, and are summed up if there are many.
 */
import type { CallOptions } from '../async/abort.ts';
import { toCopysetError } from '../errors.ts';
import { jsonLine } from '../text/json-line.ts';
import { withoutPasswords } from '../text/without-passwords.ts';

export type AuditEntry = {
  readonly request_id?: string;
  /** An access key id, `anonymous`, `operator` for the admin socket, or the caller of a node port or site port. */
  readonly who: string;
  /** The requested action, such as `s3:PutObject` or `admin:createKey`. */
  readonly action: string;
  /** The S3 operation, if the request was authorized. */
  readonly operation?: string | undefined;
  readonly resource?: string;
  readonly version_id?: string | undefined;
  /** The object that a copy reads. `resource` is the one that it writes. */
  readonly copy_source?: string | undefined;
  /** The arguments of an administrative call, without secrets, or the ACL and the tags that an object gets. */
  readonly input?: Readonly<Record<string, unknown>>;
  /** The access key or the node that the call created. */
  readonly created?: string | undefined;
  /** A change that `failed` may have taken effect, for example if the client disconnected before the response. */
  readonly result: 'ok' | 'started' | 'refused' | 'failed';
  readonly code?: string | undefined;
  readonly reason?: string | undefined;
  /** The address of the client, or `socket` for the admin socket. */
  readonly source: string;
  /** The replica site or the edge that has forwarded the request. */
  readonly via_site?: string | undefined;
  /** Only in a sum: the number of requests or objects that have no line of their own, and their team. */
  readonly count?: number;
  readonly team?: string | undefined;
};

/** The second word is a verified team or caller. Clients must not be able to invent more of them. */
export type AuditQueue = `${'writes' | 'settings' | 'sessions' | 'admin'} ${string}`;

export type AuditLog = {
  /**
   * Call this before a change. Returns undefined if there is no need to wait, and rejects with `busy` after a while.
   */
  awaitCapacity(queue: AuditQueue, call?: CallOptions): Promise<void> | undefined;
  /** Records a change that `awaitCapacity` has allowed, whatever its result. */
  change(queue: AuditQueue, entry: AuditEntry): void;
  /** Records a refusal, or anything else that must not wait. Pass `team` only if the sender is verified. */
  note(entry: AuditEntry, team?: string): void;
};

export const silentAudit: AuditLog = { awaitCapacity: () => undefined, change: () => undefined, note: () => undefined };

/** Describes the error of an administrative call. A call whose caller has left may have taken effect. */
export function failureOf(thrown: unknown): Pick<AuditEntry, 'result' | 'code' | 'reason'> {
  const { code, kind, message } = toCopysetError(thrown);
  const result = kind === 'request' && code !== 'request.aborted' ? 'refused' : 'failed';
  return { result, code, reason: withoutPasswords(message) };
}

type AuditedCall<T> = CallOptions & {
  readonly entry: Omit<AuditEntry, 'result'>;
  readonly createdBy?: (result: T) => string;
};

/** Runs a call of another machine between two lines. Each caller has a queue for each action. */
export async function runAudited<T>(audit: AuditLog, call: AuditedCall<T>, work: () => Promise<T>): Promise<T> {
  const { entry, signal, createdBy } = call;
  const queue = `admin ${entry.who} ${entry.action}` as const;
  await audit.awaitCapacity(queue, { signal });
  audit.change(queue, { ...entry, result: 'started' });
  try {
    const result = await work();
    audit.change(queue, { ...entry, created: createdBy?.(result), result: 'ok' });
    return result;
  } catch (error) {
    audit.change(queue, { ...entry, ...failureOf(error) });
    throw error;
  }
}

/** The limits in characters. Every valid object key fits, and so does every valid input of the admin API. */
const maxLengths: Readonly<Record<string, number>> = { who: 1_100, resource: 1_100, copy_source: 1_100, reason: 500 };
const maxOtherLength = 128;
const maxInputLength = 66_000;
const maxRefusedInputLength = 2_000;
const maxInputFields = 16;

/** Cuts each field to its limit. */
export function boundedEntry(entry: AuditEntry): AuditEntry {
  const bounded: Record<string, unknown> = { ...entry };
  for (const [name, value] of Object.entries(entry))
    if (typeof value === 'string') bounded[name] = cut(value, maxLengths[name]);
  const { input = {}, result } = entry;
  if (JSON.stringify(input).length > (result === 'refused' ? maxRefusedInputLength : maxInputLength)) {
    // Each argument is cut separately, so that a long one cannot hide the others.
    const shown = Object.entries(input).filter(([, value]) => value !== undefined);
    const textOf = (value: unknown) => (typeof value === 'string' ? value : JSON.stringify(value));
    const fields = shown.slice(0, maxInputFields).map(([name, value]) => [cut(name), cut(textOf(value))]);
    bounded.input = Object.fromEntries(fields);
  }
  return bounded as AuditEntry;
}

function cut(text: string, maxLength = maxOtherLength): string {
  return text.length <= maxLength ? text : `${text.slice(0, maxLength - 1)}…`;
}

/** Returns the entry as one line of JSON, without the newline. */
export function auditLine(entry: AuditEntry, wallMs: number): string {
  return jsonLine({ time: new Date(wallMs).toISOString(), kind: 'audit', ...boundedEntry(entry) }, wellFormed);
}

/** Strict parsers of JSON reject a line that has half of a surrogate pair. */
function wellFormed(_name: string, value: unknown): unknown {
  return typeof value === 'string' ? value.toWellFormed() : value;
}
