/**
 * Limits how many large uploads of a team run at once. A client starts to wait for the response when its last megabytes
 * are still in the buffers of the network. If too many uploads shared the bandwidth, all of them would time out there.
 */
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { KiB } from '../../../base/units.ts';

const minBytesPerSecond = 256 * KiB;
/** boto3 and the AWS CLI send this many parts at once. With fewer permits, the upload of a single file would fail. */
export const minPermits = 10;

export class UploadPermits {
  /** The S3 API bounds the number of waiting requests. */
  readonly #waiting = new Set<() => void>();
  #running = 0;
  #capacity = Infinity;

  get isFull(): boolean {
    return this.#running >= this.#capacity;
  }

  setRate(bytesPerSecond: number | undefined): void {
    this.#capacity = Math.max(minPermits, Math.floor((bytesPerSecond ?? Infinity) / minBytesPerSecond));
    this.#startNext();
  }

  /** Runs the uploads in order of arrival. The signal ends only the wait. */
  async run(upload: () => Promise<void>, { signal }: CallOptions): Promise<void> {
    const { promise: started, resolve: start } = Promise.withResolvers<void>();
    this.#waiting.add(start);
    this.#startNext();
    try {
      await raceAbort(started, signal);
      await upload();
    } finally {
      if (!this.#waiting.delete(start)) this.#running -= 1;
      this.#startNext();
    }
  }

  #startNext(): void {
    for (const start of this.#waiting) {
      if (this.isFull) return;
      this.#waiting.delete(start);
      this.#running += 1;
      start();
    }
  }
}
