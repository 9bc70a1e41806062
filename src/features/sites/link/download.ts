/**
 * Downloads blocks from another site. Small blocks are requested together, and several requests run at once, so that
 * the delay of the link does not limit the rate. If a connection breaks, each block continues at the byte where it
 * stopped.
 */
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import type { Peers } from '../peers.ts';
import { readBlocks, sizeFieldBytes, unavailableSize, type WantedBlock } from './messages.ts';

const maxRequests = 6;
const maxBlocksPerRequest = 256;
const maxBytesPerRequest = MiB;
/** A manifest block has at most 4,096 entries of 41 bytes. */
export const maxManifestBytes = MiB / 4;
/** A link that is cut for longer than this gives up the partial blocks that it has in memory. */
const patienceMs = 60_000;
const retryPauseMs = 250;

export type DownloadOptions = CallOptions & {
  readonly peers: Peers;
  readonly site: string;
  readonly clock: Clock;
  readonly onBytes: (bytes: number) => void;
};

type Transfer = {
  readonly wanted: Omit<WantedBlock, 'from'>;
  readonly result: PromiseWithResolvers<Uint8Array>;
  content?: Uint8Array;
  received: number;
};

export class Downloader {
  readonly #options: DownloadOptions;
  readonly #waiting: Transfer[] = [];
  #requests = 0;
  #isScheduled = false;

  constructor(options: DownloadOptions) {
    this.#options = options;
  }

  /**
   * Resolves with the bytes that the other site sent, which the caller must verify. Rejects with `block.unavailable` if
   * that site cannot read the block. The caller limits how many bytes it requests at once.
   */
  download(wanted: Omit<WantedBlock, 'from'>): Promise<Uint8Array> {
    const result = Promise.withResolvers<Uint8Array>();
    this.#waiting.push({ wanted, result, received: 0 });
    if (!this.#isScheduled) {
      this.#isScheduled = true;
      // The short pause lets the blocks of neighboring versions join the same request.
      this.#options.clock.timer(1, () => {
        this.#isScheduled = false;
        this.#startRequests();
      });
    }
    return raceAbort(result.promise, this.#options.signal);
  }

  #startRequests(): void {
    while (this.#requests < maxRequests && this.#waiting.length > 0) {
      const transfers = this.#waiting.splice(0, countForRequest(this.#waiting));
      this.#requests += 1;
      void patiently(this.#options, (onProgress) => this.#request(transfers, onProgress))
        .catch((error: unknown) => {
          for (const { result } of transfers) result.reject(error);
        })
        .finally(() => {
          this.#requests -= 1;
          this.#startRequests();
        });
    }
  }

  /**
   * Makes one request. Each transfer leaves the list when it has ended, so a retry requests only the unfinished ones.
   */
  async #request(transfers: Transfer[], onProgress: () => void): Promise<void> {
    const { peers, site, signal, onBytes } = this.#options;
    if (transfers.length === 0) return;
    const blocks = transfers.map(({ wanted, received }) => ({ ...wanted, from: received }));
    const parser = new AnswerParser(site, transfers);
    for await (const piece of peers.call(site, readBlocks.name, readBlocks.request.encode({ blocks }), { signal })) {
      onBytes(piece.byteLength);
      onProgress();
      parser.push(piece);
    }
    if (transfers.length > 0) throw malformed(site, 'fewer blocks than were requested');
  }
}

function countForRequest(waiting: readonly Transfer[]): number {
  let bytes = 0;
  const beyond = waiting.findIndex(({ wanted }, at) => {
    bytes += wanted.bytes ?? maxManifestBytes;
    return at === maxBlocksPerRequest || bytes > maxBytesPerRequest;
  });
  return beyond < 0 ? waiting.length : Math.max(1, beyond);
}

/** Distributes the bytes of one answer to its transfers. */
class AnswerParser {
  readonly #site: string;
  readonly #transfers: Transfer[];
  readonly #size = Buffer.alloc(sizeFieldBytes);
  #sizeBytes = 0;

  constructor(site: string, transfers: Transfer[]) {
    this.#site = site;
    this.#transfers = transfers;
  }

  push(piece: Uint8Array): void {
    for (let rest = piece; rest.byteLength > 0; ) {
      const [transfer] = this.#transfers;
      if (transfer === undefined) throw malformed(this.#site, 'more bytes than were requested');
      const isSize = this.#sizeBytes < sizeFieldBytes;
      const target = isSize ? this.#size.subarray(this.#sizeBytes) : transfer.content?.subarray(transfer.received);
      const taken = rest.subarray(0, target?.byteLength);
      target?.set(taken);
      rest = rest.subarray(taken.byteLength);
      if (isSize) this.#sizeBytes += taken.byteLength;
      else transfer.received += taken.byteLength;
      if (this.#sizeBytes === sizeFieldBytes) this.#advance(transfer);
    }
  }

  #advance(transfer: Transfer): void {
    const size = this.#size.readUInt32BE();
    const { wanted, result } = transfer;
    if (size === unavailableSize) {
      result.reject(new CopysetError('block.unavailable', `site ${this.#site} cannot read block ${wanted.name}`));
    } else {
      const expected = wanted.bytes ?? transfer.content?.byteLength ?? Math.min(size, maxManifestBytes);
      if (size !== expected) throw malformed(this.#site, `${size} bytes for block ${wanted.name}`);
      transfer.content ??= Buffer.allocUnsafeSlow(size);
      if (transfer.received < size) return;
      result.resolve(transfer.content);
    }
    this.#transfers.shift();
    this.#sizeBytes = 0;
  }
}

function malformed(site: string, what: string): CopysetError {
  return new CopysetError('site.refused', `Site ${site} sent ${what}`);
}

/**
 * Repeats `attempt` while the other site is unreachable or overloaded. It gives up when a minute has passed since
 * `attempt` last called `onProgress`.
 */
export async function patiently<T>(
  { clock, signal }: CallOptions & { readonly clock: Clock },
  attempt: (onProgress: () => void) => Promise<T>,
): Promise<T> {
  let progressMs = clock.monotonicMs();
  const onProgress = () => {
    progressMs = clock.monotonicMs();
  };
  for (;;) {
    try {
      return await attempt(onProgress);
    } catch (error) {
      if (!isCopysetError(error, 'site.unreachable', 'busy') || clock.monotonicMs() - progressMs > patienceMs)
        throw error;
      await clock.sleep(retryPauseMs, { signal });
    }
  }
}
