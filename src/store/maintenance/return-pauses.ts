/**
 * Spaces out the returns of volumes that were lost for refusing blocks. Such a volume passes its checks when it is
 * opened again, and every return and loss moves its share of the data.
 */
import type { VolumeId } from '../../contracts/storage/ids.ts';

const firstPauseMs = 10 * 60_000;
const maxPauseMs = 24 * 60 * 60_000;

export class ReturnPauses {
  readonly #last = new Map<VolumeId, { readonly pauseMs: number; readonly untilMs: number }>();

  allows(id: VolumeId, nowMs: number): boolean {
    return nowMs >= (this.#last.get(id)?.untilMs ?? nowMs);
  }

  noteReturn(id: VolumeId, nowMs: number): void {
    const last = this.#last.get(id);
    const isRepeated = last !== undefined && nowMs < last.untilMs + maxPauseMs;
    const pauseMs = isRepeated ? Math.min(2 * last.pauseMs, maxPauseMs) : firstPauseMs;
    this.#last.set(id, { pauseMs, untilMs: nowMs + pauseMs });
  }
}
