/**
 * The error table. A code is frozen once released: logs, alerts and clients match on it. docs/reference/errors.md is
 * generated from this table.
 */

import { becauseOf, isSubcode, subcodes } from './error-subcodes.ts';

/** What the caller should do: correct the request, retry, wait, repair data, or report a bug. */
export type ErrorKind = 'request' | 'retry' | 'wait' | 'repair' | 'bug';

type CodeEntry = { readonly kind: ErrorKind; readonly hint: string };

/** The hint is shown to operators after the message. */
export const errorCodes = {
  'request.invalid': { kind: 'request', hint: 'correct the argument named in the message' },
  'request.too_large': { kind: 'request', hint: 'send less, or raise the limit named in the message' },
  'request.digest_mismatch': { kind: 'request', hint: 'the data was changed in transit; send it again' },
  'request.aborted': { kind: 'retry', hint: 'the request was cancelled or timed out; send it again' },
  not_found: { kind: 'request', hint: 'check the name, for instance by listing what exists' },
  already_exists: { kind: 'request', hint: 'choose another name, or use the existing one' },
  not_empty: { kind: 'request', hint: 'choose an empty one, or delete the content first' },
  precondition_failed: { kind: 'request', hint: 'read the current state, then decide again' },
  'access.denied': { kind: 'request', hint: 'use credentials that allow this' },
  'object.locked': {
    kind: 'request',
    hint: 'release the legal hold, or wait until the retention ends; only governance retention can be bypassed',
  },
  conflict: { kind: 'retry', hint: 'another request changed the same record; try again' },
  busy: { kind: 'wait', hint: 'the server is overloaded; send fewer requests and try again' },
  timeout: { kind: 'retry', hint: 'the request may have succeeded; check before you repeat it' },
  closed: { kind: 'retry', hint: 'try again; if only one object fails, check it with `copyset object verify`' },
  not_serving: { kind: 'wait', hint: 'start the server, for instance with `copyset dev` or `systemctl start copyset`' },
  read_only: { kind: 'wait', hint: '`copyset status` shows the cause; writes resume automatically' },
  'disk.full': { kind: 'wait', hint: 'free space or inodes, or add a volume; deletes still work' },
  'disk.io': { kind: 'repair', hint: 'check the disk and its cable; its blocks are re-replicated to other volumes' },
  'disk.not_found': { kind: 'request', hint: 'the path does not exist' },
  'disk.exists': { kind: 'request', hint: 'the path already exists' },
  'volume.gone': {
    kind: 'repair',
    hint: 'reconnect the disk or storage engine, or wait until its blocks are re-replicated',
  },
  'volume.retired': {
    kind: 'repair',
    hint: 'a sync failed, so its data cannot be trusted; its blocks are re-replicated to other volumes',
  },
  'volume.locked': {
    kind: 'request',
    hint: 'another process uses this directory, usually a running server; stop it first, or choose another --dir',
  },
  'volume.foreign': { kind: 'request', hint: 'this directory belongs to another store or volume; check the path' },
  'format.unknown_version': {
    kind: 'request',
    hint: 'written by another version of Copyset; use the version that wrote it',
  },
  'format.damaged': {
    kind: 'repair',
    hint: 'the data on disk fails its checksum; it is restored from another copy',
  },
  'block.damaged': { kind: 'repair', hint: 'the copy is corrupt; another one is used and repair is scheduled' },
  'block.missing': { kind: 'repair', hint: 'the copy is missing; another one is used and repair is scheduled' },
  'block.unavailable': {
    kind: 'repair',
    hint: 'no intact copy is reachable; reconnect one of the volumes named in the message',
  },
  'write.not_durable': { kind: 'wait', hint: 'too few volumes stored the block (write quorum); see `copyset status`' },
  'kv.compacted': { kind: 'repair', hint: 'older changes were deleted from the log; start again from a full scan' },
  'kv.unreachable': {
    kind: 'wait',
    hint: 'the metadata store does not answer; check its endpoints and its quorum, or run `copyset catalog recover`',
  },
  'kv.unknown_outcome': { kind: 'retry', hint: 'the commit may have succeeded; check before you repeat it' },
  'cache.unreachable': {
    kind: 'wait',
    hint: 'start the servers that do not answer; for the application cache, --hosts can name several nodes',
  },
  'key.unavailable': {
    kind: 'wait',
    hint: 'a master key is missing, or the key service does not answer; `copyset status` says which',
  },
  'node.unreachable': {
    kind: 'wait',
    hint: 'another node does not answer; `copyset status` shows which nodes are up',
  },
  'node.failed': { kind: 'retry', hint: 'another node could not handle the call; its log shows why' },
  'openid.unreachable': { kind: 'wait', hint: 'check the URL of the issuer, its certificate and the network' },
  'hub.unreachable': { kind: 'wait', hint: 'check the URL of the hub, its token, and the network or proxy' },
  'site.unreachable': { kind: 'wait', hint: 'another site does not answer; `copyset status` shows the links' },
  'site.refused': { kind: 'repair', hint: 'the two sites cannot work together; the message says what to change' },
  'site.not_home': { kind: 'wait', hint: 'send the request to the home site that the message names' },
  'journal.missing': {
    kind: 'repair',
    hint: 'reconnect the volumes named in the message; if they are lost for good, run `copyset catalog recover`',
  },
  'journal.damaged': {
    kind: 'repair',
    hint: 'reconnect a volume with an intact journal, or run `copyset catalog recover`',
  },
  'catalog.damaged': { kind: 'repair', hint: '`copyset catalog recover` names the next step' },
  unsupported: { kind: 'request', hint: 'not supported by this version' },
  bug: { kind: 'bug', hint: 'please report this with the log' },
} as const satisfies Record<string, CodeEntry>;

export type ErrorCode = keyof typeof errorCodes;

export type ErrorDetails = Readonly<Record<string, string | number | boolean | readonly string[]>>;

/** The only error class of the project. The message says what failed; `kind` and `hint` say what to do. */
export class CopysetError extends Error {
  readonly code: ErrorCode;
  readonly details: ErrorDetails;

  constructor(code: ErrorCode, message: string, options: { cause?: unknown; details?: ErrorDetails } = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.name = 'CopysetError';
    this.code = code;
    const { cause, details = {} } = options;
    const subcode = cause instanceof CopysetError ? cause.details.obstacle : undefined;
    this.details = isSubcode(subcode) ? { ...becauseOf(subcode), ...details } : details;
  }

  get kind(): ErrorKind {
    return errorCodes[this.code].kind;
  }

  get hint(): string {
    const subcode = this.details.obstacle;
    return (isSubcode(subcode) ? subcodes[subcode] : errorCodes[this.code]).hint;
  }
}

/** True for a `CopysetError` with one of `codes`, or with any code if none is given. */
export function isCopysetError(error: unknown, ...codes: readonly ErrorCode[]): error is CopysetError {
  return error instanceof CopysetError && (codes.length === 0 || codes.includes(error.code));
}

/** Rethrows the error only if it is a bug. Use this where other failures can be ignored. */
export function throwIfBug(error: unknown): void {
  if (toCopysetError(error).kind === 'bug') throw error;
}

/**
 * Converts any thrown value to a `CopysetError`. An abort becomes `request.aborted`, an unknown error becomes `bug`.
 */
export function toCopysetError(error: unknown): CopysetError {
  if (error instanceof CopysetError) return error;
  if (error instanceof Error && (error.name === 'AbortError' || error.name === 'TimeoutError')) {
    return new CopysetError('request.aborted', error.message, { cause: error });
  }
  const code = error instanceof Error ? localDiskCode(error) : undefined;
  if (code !== undefined) {
    return new CopysetError(code, `a local file cannot be used: ${(error as Error).message}`, {
      cause: error,
      details: becauseOf('system.disk'),
    });
  }
  return new CopysetError('bug', error instanceof Error ? error.message : String(error), { cause: error });
}

/** These are result codes of SQLite. The low byte of an extended code, such as `sharedMemorySize`, is its class. */
const sqliteResults = { readOnly: 8, io: 10, full: 13, cannotOpen: 14, sharedMemorySize: 4874 };

/** Any code that writes a file can meet a full or read-only disk, which is never a bug. */
function localDiskCode(error: Error): ErrorCode | undefined {
  const { code, errcode = 0 } = error as { code?: unknown; errcode?: number };
  const { readOnly, io, full, cannotOpen, sharedMemorySize } = sqliteResults;
  if (code === 'ENOSPC' || code === 'EDQUOT' || errcode === full || errcode === sharedMemorySize) return 'disk.full';
  return code === 'EROFS' || [readOnly, io, cannotOpen].includes(errcode & 0xff) ? 'disk.io' : undefined;
}

/** An error as it is sent to another process. */
export type WireError = { readonly code: string; readonly message: string; readonly details: ErrorDetails };

export function toWire(error: unknown): WireError {
  const { code, message, details } = toCopysetError(error);
  return { code, message, details };
}

/** Rebuilds an error from a response. An unknown code comes from a newer server, and becomes `unsupported`. */
export function fromWire({ code, message, details }: WireError): CopysetError {
  const known: ErrorCode = Object.hasOwn(errorCodes, code) ? (code as ErrorCode) : 'unsupported';
  return new CopysetError(known, message, { details });
}

/** The refusal of a command that would weaken a guarantee. Each loss is a full sentence. */
export function needsForce(losses: readonly string[]): CopysetError {
  const message = `${losses.join(' ')} Nothing has changed. To accept this, add --force`;
  return new CopysetError('precondition_failed', message, { details: { losses } });
}

/** For `catch`: throws every error again, except `not_found`. */
export function unlessNotFound(error: unknown): undefined {
  if (!isCopysetError(error, 'not_found')) throw error;
}
