/**
 * Decides whether this node reads a volume directly from its storage engine, or leaves that to the owner. A slow read
 * can mean a busy engine or an unreachable one, and only the second is a reason to give up. So a read that is slow,
 * aborted or failed starts a small probe. If the probe fails, running reads fall back to the owner, and so do new ones
 * until a later probe succeeds.
 */
import { type CallOptions, LinkedAbort, raceAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { type Clock, deadline } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { Log } from '../../../base/observe/log.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { DirectReader, EngineLocation } from '../direct-reader.ts';

const slowReadMs = 500;
const probeTimeoutMs = 2000;
/** The minimum time between the starts of two probes. */
const probeIntervalMs = 3000;

type Dependencies = { readonly id: VolumeId; readonly reader: DirectReader; readonly clock: Clock; readonly log: Log };

export class DirectReads {
  readonly #deps: Dependencies;
  readonly #running = new Set<LinkedAbort>();
  readonly #stop = new AbortController();
  #isSuspended = false;
  #probedAtMs = Number.NEGATIVE_INFINITY;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** Whether a direct read is worth trying. If not, this starts a probe from time to time. */
  isUsable(): boolean {
    if (this.#isSuspended) this.#probeSoon();
    return !this.#isSuspended;
  }

  /** Returns undefined if the owner must read the bytes. Rejects only when the signal aborts. */
  async read(location: EngineLocation, { signal }: CallOptions): Promise<Uint8Array | undefined> {
    if (this.#isSuspended) return undefined;
    const { reader, clock } = this.#deps;
    using abort = new LinkedAbort(signal);
    const watch = (): (() => void) =>
      clock.timer(slowReadMs, () => {
        this.#probeSoon();
        stopWatching = watch();
      });
    let stopWatching = watch();
    this.#running.add(abort);
    try {
      return await raceAbort(reader.read(location, { signal: abort.signal }), abort.signal);
    } catch (error) {
      if (isEngineFailure(error) && !abort.signal.aborted) this.#suspend(error);
      else this.#probeSoon();
      throwIfAborted(signal);
      return undefined;
    } finally {
      this.#running.delete(abort);
      stopWatching();
    }
  }

  close(): void {
    this.#stop.abort();
    this.#deps.reader.close();
  }

  #probeSoon(): void {
    const nowMs = this.#deps.clock.monotonicMs();
    if (nowMs - this.#probedAtMs < probeIntervalMs || this.#stop.signal.aborted) return;
    this.#probedAtMs = nowMs;
    void this.#probe();
  }

  async #probe(): Promise<void> {
    const { id, reader, clock, log } = this.#deps;
    using limit = deadline(clock, probeTimeoutMs, 'reading the identity of the volume', this.#stop);
    try {
      const found = await raceAbort(reader.identify({ signal: limit.signal }), limit.signal);
      if (found !== id) throw new CopysetError('volume.foreign', `this node finds volume ${found} at its URL`);
      if (this.#isSuspended) log.info('reading a volume directly from its storage engine again', { volume: id });
      this.#isSuspended = false;
    } catch (error) {
      if (this.#stop.signal.aborted) return;
      this.#suspend(error);
      for (const read of this.#running) read.abort(error);
    }
  }

  #suspend(error: unknown): void {
    const { id, log, clock } = this.#deps;
    if (this.#isSuspended) return;
    log.warn('cannot read a volume directly from its storage engine; asking its owner', { volume: id, error });
    this.#isSuspended = true;
    this.#probedAtMs = clock.monotonicMs();
  }
}

/** A moved pack, a range after the end of a block, and a damaged file say nothing about the other files. */
function isEngineFailure(error: unknown): boolean {
  return !isCopysetError(error, 'not_found', 'request.invalid', 'disk.io');
}
