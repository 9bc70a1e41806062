/**
 * Notices segments that are deleted, replaced or truncated while the volume is open, even if nobody reads them. It
 * looks only at their directory entries; damage inside a file is left to reads and scrubs.
 */
import type { Clock } from '../../../base/clock.ts';
import { throwIfBug } from '../../../base/errors.ts';
import type { Disk } from '../../disk/disk.ts';
import type { Ledger } from '../segment/ledger.ts';
import type { AppendLog } from './append-log.ts';
import type { VolumeGuard } from './guard.ts';
import type { OpenSegments } from './open-segments.ts';
import { segmentPath } from './paths.ts';

type Dependencies = {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly ledger: Ledger;
  readonly guard: VolumeGuard;
  readonly log: AppendLog;
  readonly segments: OpenSegments;
};

export const watchPauseMs = 5_000;
const segmentsPerRound = 256;

export class SegmentWatch {
  readonly #deps: Dependencies;
  /** The segments that the current pass has not reached yet. */
  #left: number[] = [];
  #dueAtMs: number;
  #running: Promise<void> | undefined;

  constructor(deps: Dependencies) {
    this.#deps = deps;
    this.#dueAtMs = deps.clock.monotonicMs() + watchPauseMs;
  }

  /** Call this regularly. A round that fails is not reported, because the volume's own check finds the same error. */
  startIfDue(): void {
    const nowMs = this.#deps.clock.monotonicMs();
    if (nowMs < this.#dueAtMs) return;
    this.#dueAtMs = nowMs + watchPauseMs;
    this.#running ??= this.#round()
      .catch(throwIfBug)
      .finally(() => {
        this.#running = undefined;
      });
  }

  /** Gives up the blocks of a segment whose path no longer leads to its file. */
  async lose(segment: number): Promise<void> {
    const { log, segments, guard } = this.#deps;
    await log.segmentLost(segment);
    segments.drop(segment);
    guard.forget(segment);
  }

  async close(): Promise<void> {
    this.#dueAtMs = Number.POSITIVE_INFINITY;
    await this.#running;
  }

  async #round(): Promise<void> {
    const { ledger, log } = this.#deps;
    if (this.#left.length === 0) this.#left = ledger.segments.map(({ segment }) => segment);
    for (const segment of this.#left.splice(-segmentsPerRound)) await this.inspect(segment);
    await log.recordRecentFrames();
  }

  /** Gives up the blocks that the segment's file no longer has. */
  async inspect(segment: number): Promise<void> {
    const { disk, ledger, guard, log } = this.#deps;
    const { bytes = 0, liveBytes = 0 } = ledger.segment(segment) ?? {};
    if (liveBytes === 0) return;
    const entry = await disk.stat(segmentPath(segment));
    const isSameFile = await guard.leadsTo(segment, disk);
    // A compaction may have emptied and removed the segment in the meantime.
    if (!ledger.segment(segment)?.liveBytes) return;
    if (!isSameFile) await this.lose(segment);
    else if (entry !== undefined && entry.bytes < bytes) await log.segmentCut(segment, entry.bytes);
  }
}
