/**
 * The catalog records of one run of a target. A run begins by storing a new token, which all its commits expect. If one
 * of them fails, the run ends, and the next one begins from what was stored.
 */
import type { LinkedAbort } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import { type TargetRecord, targetRunKey } from '../../store/catalog/records/attachment.ts';
import { readRecord, type Stored, scanRecords, unchanged } from '../../store/catalog/stored.ts';
import type { Commit, Kv } from '../../store/kv/kv.ts';
import { withRetriedReads } from '../../store/kv/retried-reads.ts';
import type { TargetDependencies } from './dependencies.ts';
import {
  type CopyRecord,
  copyCodec,
  copyKey,
  type RetryRecord,
  retriesAt,
  retryCodec,
  retryKey,
  type TargetProgress,
  targetProgressCodec,
  targetProgressKey,
} from './records.ts';

/** The records of one object key. */
export type KeyRecords = { readonly copy: CopyRecord | undefined; readonly retry: RetryRecord | undefined };

export class Ledger {
  readonly #kv: Kv;
  readonly #id: string;
  readonly #token: Uint8Array;
  readonly #run: LinkedAbort;
  /** The number of retry records with a problem. */
  uncopied = 0;
  /** No later than the earliest `sinceMs` of those records. */
  uncopiedSinceMs = Number.POSITIVE_INFINITY;

  private constructor({ kv, random }: TargetDependencies, id: string, run: LinkedAbort) {
    this.#kv = kv;
    this.#id = id;
    this.#token = random.bytes(8);
    this.#run = run;
  }

  /** Locks out all earlier runs. Rejects with `conflict` if the target has changed since it was read. */
  static async begin(deps: TargetDependencies, target: Stored<TargetRecord>, run: LinkedAbort): Promise<Ledger> {
    const { id } = target.record;
    const ledger = new Ledger(deps, id, run);
    const put = [{ key: targetRunKey(id), value: ledger.#token }];
    if (!(await deps.kv.commit({ expect: [unchanged(target)], put, isEssential: true }, run)).committed)
      throw new CopysetError('conflict', 'the target has changed');
    for await (const { record } of scanRecords(withRetriedReads(deps.kv, deps.clock), retryCodec, retriesAt(id), run))
      ledger.#count(undefined, record);
    return ledger;
  }

  async read(key: string): Promise<KeyRecords> {
    const [copy, retry] = await Promise.all([
      readRecord(this.#kv, copyCodec, copyKey(this.#id, key), this.#run),
      readRecord(this.#kv, retryCodec, retryKey(this.#id, key), this.#run),
    ]).catch((error: unknown) => this.#fail(error));
    return { copy: copy?.record, retry: retry?.record };
  }

  /** Replaces the records of a key. Only one caller at a time may work on a key. */
  async write(key: string, before: KeyRecords, { copy, retry }: KeyRecords): Promise<void> {
    const changed = [
      ...(copy === before.copy ? [] : [{ key: copyKey(this.#id, key), value: copy && copyCodec.encode(copy) }]),
      ...(retry === before.retry ? [] : [{ key: retryKey(this.#id, key), value: retry && retryCodec.encode(retry) }]),
    ];
    if (changed.length === 0) return;
    await this.#commit({
      put: changed.flatMap(({ key, value }) => (value === undefined ? [] : { key, value })),
      delete: changed.flatMap(({ key, value }) => (value === undefined ? [key] : [])),
    });
    this.#count(before.retry, retry);
  }

  async saveProgress(progress: TargetProgress): Promise<void> {
    const put = [{ key: targetProgressKey(this.#id), value: targetProgressCodec.encode(progress) }];
    await this.#commit({ put, isEssential: true });
  }

  async #commit(commit: Commit): Promise<void> {
    const expect = [{ kind: 'value', key: targetRunKey(this.#id), value: this.#token } as const];
    const { committed } = await this.#kv.commit({ ...commit, expect }, this.#run).catch((error) => this.#fail(error));
    if (!committed)
      this.#fail(new CopysetError('conflict', 'the target was removed, or another node has taken it over'));
  }

  #fail(error: unknown): never {
    this.#run.abort(error);
    throw error;
  }

  #count(before: RetryRecord | undefined, after: RetryRecord | undefined): void {
    this.uncopied += Number(after?.problem !== undefined) - Number(before?.problem !== undefined);
    if (after?.problem !== undefined) this.uncopiedSinceMs = Math.min(this.uncopiedSinceMs, after.sinceMs ?? 0);
    if (this.uncopied === 0) this.uncopiedSinceMs = Number.POSITIVE_INFINITY;
  }
}
