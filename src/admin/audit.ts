/** Records the calls of the admin API that change something or are refused. */
import type { IncomingMessage } from 'node:http';
import { isCopysetError, toCopysetError } from '../base/errors.ts';
import type { AuditEntry, AuditLog } from '../observe/audit.ts';
import type { JobProgress } from './contract.ts';
import type { OperationName } from './operations.ts';
import { pathPrefix } from './wire.ts';

/** The read-only operations. All others count as changes, so that a new operation is audited by default. */
const reads: readonly string[] = [
  'status',
  'followJob',
  'estimateNodeChange',
  'listBackups',
  'listBuckets',
  'listConflicts',
  'listKeys',
  'listSites',
  'listReplication',
  'previewTakeOver',
  'lostObjects',
  'objectLocations',
  'verifyObject',
  'verifyCatalog',
] satisfies OperationName[];

const jobResults = { running: 'started', done: 'ok', failed: 'failed' } as const;

/**
 * The audit entries of one call. A job gets one entry when it starts, and another when it ends if the caller is still
 * waiting.
 */
export class CallAudit {
  input: Readonly<Record<string, unknown>> = {};
  readonly #log: AuditLog;
  readonly #name: string;
  /** The caller's IP address, or undefined if the call came through the Unix socket. */
  readonly #address: string | undefined;
  #lastResult: AuditEntry['result'] | undefined;

  constructor(log: AuditLog, { url = '', socket }: IncomingMessage) {
    this.#log = log;
    this.#name = url.replace(pathPrefix, '');
    this.#address = socket.localPort === undefined ? undefined : (socket.remoteAddress ?? 'unknown');
  }

  succeeded(reply: unknown): void {
    const created = this.#name === 'createKey' ? (reply as { accessKeyId: string }).accessKeyId : undefined;
    if (!reads.includes(this.#name)) this.#write({ result: 'ok', created });
  }

  /** Records one line of a streamed reply. If the operation changes something, each line is the progress of a job. */
  progressed(value: unknown): void {
    if (reads.includes(this.#name)) return;
    const { state, error } = value as JobProgress;
    this.#write({ result: jobResults[state], reason: error && withoutPasswords(error) });
  }

  failed(thrown: unknown): void {
    const { code, kind, message } = toCopysetError(thrown);
    if (reads.includes(this.#name) && !isCopysetError(thrown, 'access.denied')) return;
    this.#write({ result: kind === 'request' ? 'refused' : 'failed', code, reason: withoutPasswords(message) });
  }

  #write(outcome: Pick<AuditEntry, 'result' | 'created' | 'code' | 'reason'>): void {
    if (outcome.result === this.#lastResult) return;
    this.#lastResult = outcome.result;
    const shown = Object.entries(this.input).filter(([name]) => !/secret|password|token|invitation/i.test(name));
    this.#log({
      who: this.#address === undefined ? 'operator' : 'anonymous',
      action: `admin:${this.#name}`,
      input: Object.fromEntries(
        shown.map(([name, value]) => [name, typeof value === 'string' ? withoutPasswords(value) : value]),
      ),
      ...outcome,
      source: this.#address ?? 'socket',
    });
  }
}

/** Removes credentials from URLs, because an operator may put them into a volume's URL by mistake. */
function withoutPasswords(text: string): string {
  return text.replaceAll(/:\/\/\S*@/g, '://');
}
