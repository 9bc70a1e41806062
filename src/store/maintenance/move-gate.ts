/** Decides when the move of a bucket must wait: for a volume that is offline, or for garbage collection. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { VolumeId } from '../../base/ids.ts';
import { memoize } from '../../base/memoize.ts';
import type { ClassLayout } from '../layout/layout.ts';
import { isNearlyFull } from '../replica/nearly-full.ts';
import { withVolumeTimeout } from '../replica/volume-registry.ts';
import type { Storage } from '../startup/storage.ts';

/** While a volume is nearly full, a move waits after this many bytes, because their old blocks still take space. */
const stepBytes = 2 ** 30;
/** The old blocks may never be deleted, because other buckets can share them. */
const maxCollectorWaitMs = 10 * 60_000;

const volumesOf = memoize((layout: ClassLayout) => [...new Set(layout.copysets.flat())]);

export class MoveGate {
  readonly #parts: Storage['repair'];
  #movedBytes = 0;
  /** Set during a wait for the collector. `liveBytes` is from the last look at the volumes that are nearly full. */
  #waiting: { readonly sinceMs: number; readonly liveBytes: ReadonlyMap<VolumeId, number> } | undefined;

  constructor(parts: Storage['repair']) {
    this.#parts = parts;
  }

  count(movedBytes: number): void {
    this.#movedBytes += movedBytes;
  }

  /** Describes what a move into the class must wait for. Resolves with undefined if the move may go on. */
  async obstacle(classId: number, options: CallOptions = {}): Promise<string | undefined> {
    const { layouts, registry } = this.#parts;
    const layout = await layouts.current(classId, options);
    if (layout.coded !== undefined) {
      const offline = volumesOf(layout).find((id) => !registry.isAvailable(id));
      if (offline !== undefined) return `volume ${offline}, which is offline`;
      const hasHoles = layout.copysets.some(({ length }) => length < layout.copies);
      if (hasHoles) return `another volume, because each block needs ${layout.copies}`;
    }
    if (this.#movedBytes < stepBytes) return undefined;
    if (await this.#needsCollector(layout, options)) return 'garbage collection, because a volume is nearly full';
    this.#movedBytes = 0;
    this.#waiting = undefined;
    return undefined;
  }

  /** The collector may run on another node, so its work is recognized by volumes that shrink. */
  async #needsCollector(layout: ClassLayout, options: CallOptions): Promise<boolean> {
    const { registry, clock } = this.#parts;
    const liveBytes = new Map<VolumeId, number>();
    const volumes = registry.answering().filter(({ id }) => volumesOf(layout).includes(id));
    await Promise.allSettled(
      volumes.map(async (volume) => {
        const usage = await withVolumeTimeout(clock, options, (call) => volume.usage(call));
        if (isNearlyFull(usage)) liveBytes.set(volume.id, usage.liveBytes);
      }),
    );
    const { sinceMs, liveBytes: before } = this.#waiting ?? { sinceMs: clock.monotonicMs(), liveBytes };
    this.#waiting = { sinceMs, liveBytes };
    const hasShrunk = [...liveBytes].some(([id, bytes]) => bytes < (before.get(id) ?? 0));
    return liveBytes.size > 0 && !hasShrunk && clock.monotonicMs() - sinceMs < maxCollectorWaitMs;
  }
}
