/** The audit log: one line of JSON for each denied request and each change, regardless of the log level. */
import type { Clock } from '../clock.ts';
import { jsonLine } from '../json-line.ts';

export type AuditEntry = {
  readonly request_id?: string;
  /** An access key id, `anonymous`, or `operator` for the admin socket. */
  readonly who: string;
  /** The requested action, such as `s3:PutObject` or `admin:createKey`. */
  readonly action: string;
  /** The S3 operation, if the request was authorized. */
  readonly operation?: string | undefined;
  readonly resource?: string;
  readonly version_id?: string | undefined;
  /** The object that a copy reads. `resource` is the one that it writes. */
  readonly copy_source?: string | undefined;
  /** The arguments of an admin API call, without secrets. */
  readonly input?: Readonly<Record<string, unknown>>;
  /** The access key that an admin API call created. */
  readonly created?: string | undefined;
  /** A change that `failed` may have taken effect, for example if the client disconnected before the response. */
  readonly result: 'ok' | 'started' | 'refused' | 'failed';
  readonly code?: string | undefined;
  readonly reason?: string | undefined;
  /** The address of the client, or `socket` for the admin socket. */
  readonly source: string;
  /** The replica site that has forwarded the request. */
  readonly via_site?: string | undefined;
};

export type AuditLog = (entry: AuditEntry) => void;

/** Clients control these fields, so long values are truncated. The limit for `resource` fits every valid object key. */
const maxLengths: Readonly<Record<string, number>> = {
  resource: 1_100,
  copy_source: 1_100,
  reason: 500,
  version_id: 100,
  action: 100,
};

export function createAuditLog(clock: Clock, write: (line: string) => void): AuditLog {
  const shorten = (name: string, value: unknown) =>
    typeof value === 'string' ? value.slice(0, maxLengths[name]) : value;
  return (entry) => write(jsonLine({ time: new Date(clock.wallMs()).toISOString(), kind: 'audit', ...entry }, shorten));
}
