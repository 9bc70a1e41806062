/**
 * Downloads blocks from another site. Small blocks are requested together, and several requests run at once, so that
 * the delay of the link does not limit the rate. If a connection breaks, each block continues at the byte where it
 * stopped, or at the last whole unit of a difference.
 */
import { type CallOptions, raceAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { runForTeam } from '../../../base/async/current-team.ts';
import type { Clock } from '../../../base/clock.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import { maxEdgeRequestBytes, type Peers } from '../peers.ts';
import { readBlocks, type WantedBlock } from '../protocol/messages.ts';
import { AnswerReader } from './answer-reader.ts';
import type { Base } from './differences/base.ts';
import { type ReceiveOptions, Transfer } from './transfer.ts';

export const maxRequests = 6;
const maxBlocksPerRequest = 256;
const maxBytesPerRequest = MiB;
/** The size of a request itself. It leaves room for the offsets at which a retry continues. */
const maxRequestBytes = maxEdgeRequestBytes - 8 * maxBlocksPerRequest;
/**
 * A difference takes far less time than a round trip, so a large block with a base counts as this share of its size.
 * With a smaller share, a link's 64 MiB would not use all requests if the sender answers with plain blocks.
 */
const differenceShare = 0.1;
/** A manifest block has at most 4,096 entries of 41 bytes. */
export const maxManifestBytes = MiB / 4;
/** A link that is cut for longer than this gives up the partial blocks that it has in memory. */
const patienceMs = 60_000;
const retryPauseMs = 250;

export type DownloadOptions = ReceiveOptions & {
  readonly peers: Peers;
  readonly site: string;
  readonly onBytes: (bytes: number) => void;
};

type Wanted = Omit<WantedBlock, 'from' | 'base'>;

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
   *
   * With a base, the block may come as a difference. A base that is invalid, lost or damaged only costs time.
   */
  download(wanted: Wanted, base?: Base): Promise<Uint8Array> {
    return this.#enqueue(new Transfer({ ...wanted, from: 0 }, wanted.bytes ?? maxManifestBytes, base));
  }

  /** Works like `download` for at most the last `bytes` of a block. They cannot be verified. */
  downloadEnd(wanted: Wanted & { readonly bytes: number }, bytes: number): Promise<Uint8Array> {
    const from = Math.max(0, wanted.bytes - bytes);
    return this.#enqueue(new Transfer({ ...wanted, from }, wanted.bytes - from, undefined));
  }

  #enqueue(transfer: Transfer): Promise<Uint8Array> {
    this.#waiting.push(transfer);
    if (!this.#isScheduled) {
      this.#isScheduled = true;
      // The short pause lets the blocks of neighboring versions join the same request.
      this.#options.clock.timer(1, () => {
        this.#isScheduled = false;
        this.#startRequests();
      });
    }
    return raceAbort(transfer.result.promise, this.#options.signal);
  }

  #startRequests(): void {
    while (this.#requests < maxRequests && this.#waiting.length > 0) {
      const transfers = this.#waiting.splice(0, countForRequest(this.#waiting));
      this.#requests += 1;
      void patiently(this.#options, (onProgress) => this.#requestWithFallback(transfers, onProgress))
        .catch((error: unknown) => {
          for (const { result } of transfers) result.reject(error);
        })
        .finally(() => {
          this.#requests -= 1;
          this.#startRequests();
        });
    }
  }

  /** A difference must never stop a link, so after any failure but that of the connection, the blocks come plain. */
  async #requestWithFallback(transfers: Transfer[], onProgress: () => void): Promise<void> {
    try {
      await this.#request(transfers, onProgress);
    } catch (error) {
      throwIfAborted(this.#options.signal);
      if (isPassing(error) || !transfers.some(({ hasBase }) => hasBase)) throw error;
      for (const transfer of transfers) transfer.dropBase();
      // Each large block now gets its own request, so one that is damaged in its middle cannot fail the others.
      this.#waiting.unshift(...transfers.splice(0));
    }
  }

  /**
   * Makes one request. Each transfer leaves the list when it has ended, so a retry requests only the unfinished ones.
   */
  async #request(transfers: Transfer[], onProgress: () => void): Promise<void> {
    const { peers, site, signal, onBytes } = this.#options;
    if (transfers.length === 0) return;
    const request = readBlocks.request.encode({ blocks: transfers.map((transfer) => transfer.request) });
    await using answer = new AnswerReader(site, peers.call(site, readBlocks.name, request, { signal }), (bytes) => {
      onBytes(bytes);
      onProgress();
    });
    for (let [transfer] = transfers; transfer !== undefined; [transfer] = transfers) {
      await runForTeam(transfer.team, () => transfer.receive(answer, this.#options));
      transfers.shift();
    }
    if (await answer.hasMore()) throw answer.malformed('more bytes than were requested');
  }
}

function countForRequest(waiting: readonly Transfer[]): number {
  let bytes = 0;
  let requestBytes = 0;
  const beyond = waiting.findIndex(({ maxBytes, hasBase, request }, at) => {
    requestBytes += readBlocks.request.encode({ blocks: [request] }).byteLength;
    bytes += hasBase && maxBytes > maxBytesPerRequest ? differenceShare * maxBytes : maxBytes;
    return at === maxBlocksPerRequest || bytes > maxBytesPerRequest || requestBytes > maxRequestBytes;
  });
  return beyond < 0 ? waiting.length : Math.max(1, beyond);
}

function isPassing(error: unknown): boolean {
  return isCopysetError(error, 'site.unreachable', 'busy');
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
      if (!isPassing(error) || clock.monotonicMs() - progressMs > patienceMs) throw error;
      await clock.sleep(retryPauseMs, { signal });
    }
  }
}
