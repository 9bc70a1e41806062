/** Records the calls of the admin API that change something or are refused. */
import { isCopysetError, toCopysetError } from '../../../base/errors.ts';
import type { AuditEntry, AuditLog } from '../../../base/observe/audit.ts';
import { withoutPasswords } from '../../../base/without-passwords.ts';
import type { Caller } from '../../../clients/admin/caller.ts';
import type { JobProgress } from '../../../clients/admin/contract.ts';
import { type OperationName, operations } from '../../../clients/admin/operations.ts';

const jobResults = { running: 'started', done: 'ok', failed: 'failed' } as const;

/**
 * The audit entries of one call. A job gets one entry when it starts, and another when it ends if the caller is still
 * waiting.
 */
export class CallAudit {
  input: Readonly<Record<string, unknown>> = {};
  readonly #log: AuditLog;
  readonly #name: OperationName;
  readonly #changes: boolean;
  readonly #caller: Caller;
  #lastResult: AuditEntry['result'] | undefined;

  constructor(log: AuditLog, name: OperationName, caller: Caller) {
    this.#log = log;
    this.#name = name;
    this.#changes = operations[name].changes;
    this.#caller = caller;
  }

  succeeded(reply: unknown): void {
    const created = this.#name === 'createKey' ? (reply as { accessKeyId: string }).accessKeyId : undefined;
    if (this.#changes) this.#write({ result: 'ok', created });
  }

  /** Records one line of a streamed reply. If the operation changes something, each line is the progress of a job. */
  progressed(value: unknown): void {
    if (!this.#changes) return;
    const { state, error } = value as JobProgress;
    this.#write({ result: jobResults[state], reason: error && withoutPasswords(error) });
  }

  failed(thrown: unknown): void {
    const { code, kind, message } = toCopysetError(thrown);
    if (!this.#changes && !isCopysetError(thrown, 'access.denied')) return;
    this.#write({ result: kind === 'request' ? 'refused' : 'failed', code, reason: withoutPasswords(message) });
  }

  #write(outcome: Pick<AuditEntry, 'result' | 'created' | 'code' | 'reason'>): void {
    if (outcome.result === this.#lastResult) return;
    this.#lastResult = outcome.result;
    const shown = Object.entries(this.input).filter(([name]) => !/secret|password|token|invitation/i.test(name));
    this.#log({
      who: this.#caller.who,
      action: `admin:${this.#name}`,
      input: Object.fromEntries(
        shown.map(([name, value]) => [name, typeof value === 'string' ? withoutPasswords(value) : value]),
      ),
      ...outcome,
      source: this.#caller.source,
    });
  }
}
