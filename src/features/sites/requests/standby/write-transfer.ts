/**
 * Sends the data of one write to the standby. A client waits for the answer to a PUT for about a minute, and nothing
 * can be sent to it meanwhile. So its body is read only as fast as the link carries it, and little is left at the end.
 */
import { type CallOptions, LinkedAbort, raceAbort } from '../../../../base/async/abort.ts';
import { MiB } from '../../../../base/units.ts';
import { findBucket } from '../../../../store/catalog/buckets.ts';
import { hasNoBlocks } from '../../../../store/catalog/records/version.ts';
import type { PendingBlock, SizedContent, StandbyTransfer } from '../../../../store/object/standby-transfer.ts';
import type { ObjectPath } from '../../../../store/object/store.ts';
import { dataOf } from '../../protocol/data-messages.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import type { DataSender } from './data-sender.ts';

/** The body is read ahead of the standby by at most the bytes that the link carries in this time, on average. */
const maxLeadMs = 2_000;
/** The lead begins with one block, and grows with the rate. This limit keeps one write from taking all calls. */
const maxLeadBytes = 256 * MiB;

type Sending = { readonly bytes: number; readonly stored: Promise<void> };

/** Dispose of the transfer when its write has ended. */
export class WriteTransfer implements StandbyTransfer, Disposable {
  readonly #deps: SiteDependencies;
  readonly #sender: DataSender;
  readonly #path: ObjectPath;
  /** The field is set when the first early part is sent. `abort` cancels the unfinished parts when the write ends. */
  #running: { readonly abort: LinkedAbort; readonly sinceMs: number } | undefined;
  /** Short blocks wait here until they fill an early part together. */
  #gathered: PendingBlock[] = [];
  readonly #sending: Sending[] = [];
  #storedBytes = 0;
  #waitedMs = 0;
  #waitsSinceMs: number | undefined;

  constructor(deps: SiteDependencies, sender: DataSender, path: ObjectPath) {
    this.#deps = deps;
    this.#sender = sender;
    this.#path = path;
  }

  async pace(block: PendingBlock, options: CallOptions): Promise<void> {
    const { kv, clock } = this.#deps.context;
    const { record: bucket } = await findBucket(kv, this.#path.bucket, options);
    if (this.#sender.standbyOf(bucket) === undefined) return;
    this.#gathered.push(block);
    if (totalBytes(this.#gathered) < bucket.blockBytes) return;
    this.#running ??= { abort: new LinkedAbort(options.signal), sinceMs: clock.monotonicMs() };
    const blocks = this.#gathered.splice(0);
    const stored = this.#sendBlocks(blocks, this.#running.abort);
    // The promise is awaited later, unless the write fails first.
    stored.catch(() => undefined);
    this.#sending.push({ bytes: totalBytes(blocks), stored });
    const bytesPerMs = this.#storedBytes / Math.max(1, clock.monotonicMs() - this.#running.sinceMs);
    await this.#waiting(() => this.#drainTo(Math.min(maxLeadBytes, bytesPerMs * maxLeadMs), options));
  }

  async finish(content: SizedContent, options: CallOptions): Promise<void> {
    if (content.bytes > this.#deps.limits.maxBytesAfterCommit) await this.finishPart(content, options);
  }

  async finishPart(content: SizedContent, options: CallOptions): Promise<void> {
    if (hasNoBlocks(content)) return;
    await this.#waiting(async () => {
      await this.#drainTo(0, options);
      await this.#send(content, this.#sender.nextWholeNumber(), options);
    });
  }

  waitedMs(): number {
    const nowMs = this.#deps.context.clock.monotonicMs();
    return this.#waitedMs + nowMs - (this.#waitsSinceMs ?? nowMs);
  }

  [Symbol.dispose](): void {
    if (this.#running === undefined) return;
    using abort = this.#running.abort;
    abort.abort(undefined);
  }

  async #sendBlocks(pending: readonly PendingBlock[], { signal }: CallOptions): Promise<void> {
    const blocks = await Promise.all(pending.map(({ written }) => written));
    const content = { classId: (pending[0] as PendingBlock).classId, blocks, bytes: totalBytes(pending) };
    await this.#send(content, undefined, { signal });
    this.#storedBytes += content.bytes;
  }

  #send(content: SizedContent, wholeNumber: number | undefined, options: CallOptions) {
    const { bucket, key } = this.#path;
    const data = { ...dataOf({ ...content, key }), wholeNumber };
    return this.#sender.send(bucket, data, { signal: options.signal, hasProgress: this.#storedBytes > 0 });
  }

  async #drainTo(bytes: number, { signal }: CallOptions): Promise<void> {
    while (totalBytes(this.#sending) > bytes) await raceAbort((this.#sending.shift() as Sending).stored, signal);
  }

  async #waiting(work: () => Promise<void>): Promise<void> {
    this.#waitsSinceMs = this.#deps.context.clock.monotonicMs();
    try {
      await work();
    } finally {
      this.#waitedMs = this.waitedMs();
      this.#waitsSinceMs = undefined;
    }
  }
}

function totalBytes(items: readonly { readonly bytes: number }[]): number {
  return items.reduce((sum, { bytes }) => sum + bytes, 0);
}
