/** Shows how much was copied, how fast, and the remaining time. */
import type { Clock } from '../../base/clock.ts';
import { counted } from '../../base/text/counted.ts';
import { type Output, printBytes, printCount, printDuration } from '../../clients/terminal/print.ts';
import type { Outcome, Transfer } from '../../clients/transfer/transfer.ts';

const showEveryMs = 100;
const lineEveryMs = 1_000;
/** The remaining time is shown only after this long, because the average rate is unreliable at first. */
const steadyMs = 3_000;
const nameCharacters = 40;

type Named = Pick<Transfer, 'from'>;

export class TransferProgress {
  readonly #output: Output;
  readonly #clock: Clock;
  readonly #startedMs: number;
  #shownMs: number;
  #totalBytes = 0;
  #doneBytes = 0;
  #resumedBytes = 0;
  #total = 0;
  #done = 0;
  #failed = 0;
  #skipped = 0;
  #skippedBytes = 0;
  #deleted = 0;
  /** Whether objects are still being counted, so that the total size is not known yet. */
  #isCounting = false;
  readonly #running = new Set<Named>();

  constructor({ output }: { readonly output: Output }, clock: Clock) {
    this.#output = output;
    this.#clock = clock;
    this.#startedMs = clock.monotonicMs();
    this.#shownMs = this.#startedMs;
  }

  get failed(): number {
    return this.#failed;
  }

  get totals() {
    const [copied, unchanged] = [this.#done - this.#skipped, this.#skipped];
    return { copied, copiedBytes: this.#doneBytes - this.#skippedBytes, unchanged, failed: this.#failed };
  }

  expect({ bytes }: Pick<Transfer, 'bytes'>): void {
    this.#total += 1;
    this.#totalBytes += bytes;
  }

  /** Hides the total until the returned function is called, because more objects may still be found. */
  startCounting(): () => void {
    this.#isCounting = true;
    return () => {
      this.#isCounting = false;
    };
  }

  /**
   * Records the start of a transfer. The progress line shows the name of the transfer that has been running longest.
   */
  begin(transfer: Named): void {
    this.#running.add(transfer);
  }

  ended(transfer: Named): void {
    this.#running.delete(transfer);
  }

  /** Records that a dry run would copy the object. */
  plan({ from, to, bytes }: Omit<Transfer, 'run'>): void {
    this.#done += 1;
    this.#doneBytes += bytes;
    if (this.#output.lines) this.#output.value({ state: 'planned', from, to, bytes }, String);
    else this.note(`would copy ${from} to ${to}`);
  }

  deleted(path: string, isDryRun: boolean): void {
    this.#deleted += 1;
    if (this.#output.lines) this.#output.value({ state: isDryRun ? 'planned-delete' : 'deleted', to: path }, String);
    else this.note(isDryRun ? `would delete ${path}` : `deleted ${path}`);
  }

  advance(bytes: number): void {
    this.#doneBytes += bytes;
    this.#show();
  }

  /** Records bytes that an earlier run has already copied. `isWhole` is true if the entire object was skipped. */
  skip(bytes: number, isWhole: boolean): void {
    if (isWhole) {
      this.#done += 1;
      this.#skipped += 1;
    }
    this.#skippedBytes += bytes;
    this.#resumedBytes += bytes;
    this.advance(bytes);
  }

  /** Records a complete copy. */
  finish({ from, to }: Pick<Transfer, 'from' | 'to'>, outcome: Outcome, state = 'copied'): void {
    this.#done += 1;
    this.#resumedBytes += outcome.resumedBytes;
    if (this.#output.lines) this.#output.value({ state, from, to, ...outcome }, String);
  }

  fail(
    { from, to, bytes }: Omit<Transfer, 'run'>,
    { code, message }: { readonly code: string; readonly message: string },
  ): void {
    this.#failed += 1;
    this.#totalBytes -= bytes;
    if (this.#output.lines) this.#output.value({ state: 'failed', from, to, error: { code, message } }, String);
    else this.note(`${from}: ${message}`);
  }

  note(text: string): void {
    this.#output.note(text);
  }

  /** Removes the bar from the terminal. */
  clear(): void {
    this.#output.progress('');
  }

  end(isDryRun = false): void {
    this.clear();
    const ms = Math.max(1, this.#clock.monotonicMs() - this.#startedMs);
    const { copied, copiedBytes, unchanged } = this.totals;
    const end = {
      state: this.#failed === 0 ? 'done' : 'failed',
      objects: copied,
      failed: this.#failed,
      unchanged,
      deleted: this.#deleted,
      bytes: copiedBytes,
      resumedBytes: this.#resumedBytes - this.#skippedBytes,
      ms: Math.round(ms),
    };
    const others = Object.entries({
      unchanged,
      [isDryRun ? 'to delete' : 'deleted']: this.#deleted,
      failed: this.#failed,
    })
      .filter(([, count]) => count > 0)
      .map(([what, count]) => `, ${printCount(count)} ${what}`);
    const objects = counted(copied, 'object');
    const summary = `${objects}, ${printBytes(copiedBytes)} in ${printDuration(ms)}`;
    const planned = `Dry run, nothing was changed: ${objects} (${printBytes(copiedBytes)}) to copy`;
    const text = isDryRun ? planned : `${summary} (${printBytes(this.#perSecond(ms))}/s)`;
    this.#output.value(end, () => `${text}${others.join('')}\n`);
  }

  /** The transfer rate in bytes per second, not counting the bytes that an earlier run copied. */
  #perSecond(ms: number): number {
    return (1000 * Math.max(0, this.#doneBytes - this.#resumedBytes)) / ms;
  }

  #show(): void {
    const nowMs = this.#clock.monotonicMs();
    const everyMs = this.#output.lines ? lineEveryMs : showEveryMs;
    if (nowMs - this.#shownMs < everyMs || this.#done === this.#total) return;
    this.#shownMs = nowMs;
    const elapsedMs = nowMs - this.#startedMs;
    const perSecond = this.#perSecond(elapsedMs);
    const isReliable = !this.#isCounting && elapsedMs >= steadyMs && perSecond > 0;
    const etaMs = isReliable ? (1000 * (this.#totalBytes - this.#doneBytes)) / perSecond : undefined;
    if (this.#output.lines) this.#printLine(perSecond, etaMs);
    this.#output.progress(this.#describe(perSecond, etaMs));
  }

  #printLine(perSecond: number, etaMs: number | undefined): void {
    const rates = { bytesPerSecond: Math.round(perSecond), ...(etaMs && { etaMs: Math.round(etaMs) }) };
    const amounts = { bytes: this.#doneBytes, totalBytes: this.#totalBytes, objects: this.#done, total: this.#total };
    this.#output.value({ state: 'running', ...amounts, ...rates }, String);
  }

  /**
   * Formats the progress line, such as `[####------] 40 % 1.2 GiB of 3.0 GiB, 210 MiB/s, 8 s left (3 of 12 objects)`,
   * followed by the name of the current object.
   */
  #describe(perSecond: number, etaMs: number | undefined): string {
    const rate = `${printBytes(perSecond)}/s`;
    const [current] = this.#running;
    const name = current === undefined ? '' : `  ${shortName(current.from)}`;
    if (this.#isCounting) return `${printBytes(this.#doneBytes)}, ${rate} (${counted(this.#done, 'object')})${name}`;
    const part = this.#totalBytes === 0 ? 0 : Math.min(1, this.#doneBytes / this.#totalBytes);
    const amount = `${printBytes(this.#doneBytes)} of ${printBytes(this.#totalBytes)}`;
    const eta = etaMs === undefined ? '' : `, ${printDuration(etaMs)} left`;
    const objects = `${printCount(this.#done)} of ${counted(this.#total, 'object')}`;
    return `${bar(part)}  ${amount}, ${rate}${eta} (${objects})${name}`;
  }
}

/** The last part of the path, so that the line fits into a terminal. */
function shortName(path: string): string {
  const name = path.slice(path.lastIndexOf('/') + 1);
  return name.length <= nameCharacters ? name : `${name.slice(0, nameCharacters - 1)}…`;
}

const barCells = 20;

/** Formats a progress bar, such as `[########------------]  40 %`. */
export function bar(part: number): string {
  const filled = Math.floor(Math.min(1, part) * barCells);
  return `[${'#'.repeat(filled).padEnd(barCells, '-')}] ${String(Math.floor(part * 100)).padStart(3)} %`;
}
