/**
 * Batches concurrently written blocks and tombstones into packs. Small blocks, large blocks and tombstones have
 * separate queues, so that a small block does not wait for a large upload, and a delete succeeds even when there is no
 * space for blocks.
 */

import { InFlight } from '../../../base/async/promises.ts';
import { afterIteration } from '../../../base/clock.ts';
import { MiB } from '../../../base/units.ts';
import { type Frame, frameBytesOf } from '../segment/format.ts';
import type { Ledger } from '../segment/ledger.ts';
import { type NewFrame, type Packs, sidecarBytesIn } from './packs.ts';

type Entry = {
  readonly frame: NewFrame;
  readonly stored: readonly Uint8Array[];
  readonly done: PromiseWithResolvers<void>;
};

type Limits = {
  readonly maxUploads: number;
  /** While an upload is running, a second upload starts only once this many bytes are waiting. This saves requests. */
  readonly worthBytes: number;
  readonly maxPackBytes: number;
};

type Queue = Limits & { readonly entries: Entry[]; waitingBytes: number; uploads: number };

/** Blocks of at least this size use the queue for large blocks. */
const largeBytes = MiB;
const maxPackFrames = 2 ** 14;

export class PackWriter {
  readonly #packs: Packs;
  readonly #ledger: Ledger;
  readonly #onWritten: () => void;
  readonly #uploads = new InFlight();
  readonly #small = newQueue({ maxUploads: 8, worthBytes: MiB, maxPackBytes: 8 * MiB });
  readonly #large = newQueue({ maxUploads: 16, worthBytes: 16 * MiB, maxPackBytes: 64 * MiB });
  readonly #tombstones = newQueue({ maxUploads: 1, worthBytes: MiB, maxPackBytes: MiB });

  constructor(packs: Packs, ledger: Ledger, onWritten: () => void) {
    this.#packs = packs;
    this.#ledger = ledger;
    this.#onWritten = onWritten;
  }

  /** Resolves when the frame is durable and in the ledger. */
  append(frame: NewFrame, stored: readonly Uint8Array[]): Promise<void> {
    const queue = this.#queueOf(frame);
    const entry = { frame, stored, done: Promise.withResolvers<void>() };
    queue.entries.push(entry);
    queue.waitingBytes += frameBytesOf(frame);
    this.#next(queue);
    return entry.done.promise;
  }

  /** Resolves when the running uploads have ended. */
  settled(): Promise<void> {
    return this.#uploads.settled();
  }

  #queueOf({ kind, storedBytes }: NewFrame): Queue {
    if (kind === 'tombstone') return this.#tombstones;
    return storedBytes >= largeBytes ? this.#large : this.#small;
  }

  #next(queue: Queue): void {
    const minBytes = queue.uploads === 0 ? 1 : queue.worthBytes;
    if (queue.uploads >= queue.maxUploads || queue.waitingBytes < minBytes) return;
    queue.uploads += 1;
    afterIteration(() => {
      void this.#uploads.track(this.#upload(takeBatch(queue))).then(() => {
        queue.uploads -= 1;
        this.#next(queue);
      });
    });
  }

  /** Uploads one pack. This method never rejects; errors go to the callers of `append`. */
  async #upload(entries: readonly Entry[]): Promise<void> {
    if (entries.length === 0) return;
    try {
      const stored = entries.map((entry) => entry.stored);
      const frames = await this.#packs.write(
        entries.map(({ frame }) => frame),
        () => stored,
      );
      recordPack(this.#ledger, frames);
      for (const frame of frames) this.#ledger.appended(frame);
      for (const { done } of entries) done.resolve();
      this.#onWritten();
    } catch (error) {
      for (const { frame, done } of entries) {
        // The delete may still take effect later, so a put must write the block again instead of relying on this copy.
        if (frame.kind === 'tombstone') this.#ledger.dropped(frame.address);
        done.reject(error);
      }
    }
  }
}

/** Adds a written pack to the ledger. The caller then adds its frames. */
export function recordPack(ledger: Ledger, frames: readonly Frame[]): void {
  const segment = frames[0]?.segment ?? 0;
  ledger.segmentOpened(segment);
  ledger.segmentSealed(segment);
  ledger.sidecarWritten(segment, sidecarBytesIn({ segment, frames: frames.length }));
}

function newQueue(limits: Limits): Queue {
  return { ...limits, entries: [], waitingBytes: 0, uploads: 0 };
}

/** Removes the first entries from the queue: at least one, and not more than fit into a pack. */
function takeBatch(queue: Queue): Entry[] {
  let [count, bytes] = [0, 0];
  for (const { frame } of queue.entries) {
    const more = frameBytesOf(frame);
    if (count > 0 && (bytes + more > queue.maxPackBytes || count >= maxPackFrames)) break;
    count += 1;
    bytes += more;
  }
  queue.waitingBytes -= bytes;
  return queue.entries.splice(0, count);
}
