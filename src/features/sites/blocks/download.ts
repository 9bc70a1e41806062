/**
 * Downloads blocks from another site. A block waits for capacity in the window (window.ts), and is then requested in as
 * many pieces as the link's speed calls for (transfer.ts, lane.ts). On a fast link, that is one piece. A data thread
 * then computes the block's name and checksums, and the main thread never touches its bytes.
 */
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { give, moveOut } from '../../../base/memory/block-memory.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { hasName, nameHashOf } from '../../../contracts/storage/block-name.ts';
import type { BlockToWrite } from '../../../store/replica/block-store.ts';
import { checksumTable, sealAt } from '../../../store/volume/stored-form.ts';
import type { Peers } from '../peers.ts';
import type { WantedBlock } from '../protocol/messages.ts';
import { type DifferenceMode, maxManifestBytes, type Terms } from './answer.ts';
import type { Base } from './differences/base.ts';
import { Lane } from './lane.ts';
import { LinkBucket, type Pay } from './limit.ts';
import { fastBytesPerSecond, LinkMeter } from './link-meter.ts';
import { type Received, Transfer } from './transfer.ts';
import { Window, type WindowMemory } from './window.ts';

export { maxManifestBytes };

const smallMemoryBytes = 32 * MiB;
/** A tiny block counts as this large, which limits how many are on their way. */
export const minChargedBytes = 2 * KiB;
/** A link that is cut for longer than this gives up the partial blocks that it has in memory. */
const usualPatienceMs = 60_000;
const retryPauseMs = 250;

type DownloaderOptions = {
  readonly peers: Pick<Peers, 'callForBlocks' | 'limitOf'>;
  readonly site: string;
  readonly clock: Clock;
  readonly memory: WindowMemory;
  /** This end's option. */
  readonly differences: DifferenceMode;
  /** Called for all bytes of blocks and differences that have crossed the link. */
  readonly onBytes: (bytes: number) => void;
  /** Called only while a bandwidth limit applies. By default, the downloader has a `LinkBucket` of its own. */
  readonly pay?: Pay | undefined;
};

/** `bytes` is undefined for a manifest block. */
type Wanted = Pick<WantedBlock, 'name' | 'bytes' | 'classId' | 'of'>;

type DownloadOptions = CallOptions & {
  /** Shortens the time for which an outage is waited out. */
  readonly patienceMs?: number | undefined;
  /** With a base, the block may come as a difference. A base that is invalid, lost or damaged only costs time. */
  readonly base?: Base | undefined;
  /** Small blocks have memory and connections of their own, so they never wait behind the others. */
  readonly isSmall?: boolean | undefined;
  /** Works like the downloader's `onBytes`, for this block. */
  readonly onBytes?: ((bytes: number) => void) | undefined;
  /** Called if the block was rebuilt and verified, with the bytes by which its difference was smaller. */
  readonly onSaved?: ((bytes: number) => void) | undefined;
};

/** A verified block. It keeps its memory and its place in the window until it is disposed of. */
export type ArrivedBlock = Disposable & {
  readonly content: Uint8Array;
  /** Uses the name and the checksums that are known already. */
  seal(classId: number): BlockToWrite;
};

/** A process has one downloader for each site from which it gets blocks. */
export class Downloader {
  readonly #options: DownloaderOptions;
  readonly #meter: LinkMeter;
  readonly #window: Window;
  /** The callers bound this queue. */
  readonly #smallMemory = new Semaphore('small blocks from another site', smallMemoryBytes, Infinity);
  readonly #lanes: Readonly<Record<'small' | 'large', Lane>>;
  /** What the source has said in its last answer. */
  #terms: Terms = { limitBytesPerSecond: Infinity, differences: 'auto' };

  constructor(options: DownloaderOptions) {
    const { clock, memory, pay = new LinkBucket(clock).pay } = options;
    this.#options = options;
    this.#meter = new LinkMeter(clock);
    this.#window = new Window(memory, this.#meter, () => this.#lanes.large.requestBytes);
    const onTerms = (terms: Terms) => {
      this.#terms = terms;
    };
    const lane = (isSmall: boolean) =>
      new Lane({ ...options, isSmall, pay, onTerms, meter: this.#meter, limit: () => this.#limit });
    this.#lanes = { small: lane(true), large: lane(false) };
  }

  /** The recent rate of plain content while requests were running, or 0 if it is unknown. */
  get bytesPerSecond(): number {
    return Math.min(this.#meter.bytesPerSecond, this.#limit);
  }

  /** The bytes of large blocks that may be on their way or in memory now. */
  get windowBytes(): number {
    return this.#window.bytes;
  }

  /** Works like `windowBytes`, but may be less than four blocks. On a slow link, those would take long. */
  get measuredWindowBytes(): number {
    return this.#window.measuredBytes;
  }

  /** Whether a search for a base is worthwhile now. With `auto`, a link counts as slow until it has proven fast. */
  get wantsDifferences(): boolean {
    if (this.#mode !== 'auto') return this.#mode === 'always';
    return this.bytesPerSecond <= fastBytesPerSecond;
  }

  /** `off` at either end wins, and then `always`. */
  get #mode(): DifferenceMode {
    const modes = [this.#options.differences, this.#terms.differences];
    return modes.includes('off') ? 'off' : modes.includes('always') ? 'always' : 'auto';
  }

  get #limit(): number {
    const { peers, site } = this.#options;
    return Math.min(peers.limitOf(site) ?? Infinity, this.#terms.limitBytesPerSecond);
  }

  /**
   * Waits for capacity, in the order of the calls, and fetches the block. A call that waits holds no memory. Never wait
   * for a download while you hold the result of another.
   *
   * Rejects with `block.unavailable` only if the source cannot read the block, and with `block.damaged` if it sends
   * wrong bytes twice. An outage of up to a minute is waited out.
   */
  async download(wanted: Wanted, options: DownloadOptions = {}): Promise<ArrivedBlock> {
    const { name, bytes = maxManifestBytes } = wanted;
    // A block that could not be verified is refused before it takes any of the window.
    nameHashOf(name);
    const chargedBytes = Math.max(minChargedBytes, bytes);
    using held = new DisposableStack();
    if (options.isSmall !== true) held.use(await this.#window.enter(chargedBytes, options));
    else held.use(await this.#smallMemory.acquire(Math.min(smallMemoryBytes, chargedBytes), options));
    const { content, arrival } = await this.#fetchVerified(wanted, options);
    held.defer(() => give(content));
    if (options.isSmall !== true) this.#meter.delivered.add(chargedBytes);
    const kept = held.move();
    const known = () => ({ blockBytes: content.byteLength, table: checksumTable([content], arrival?.checksums) });
    return {
      content,
      seal: (classId) => sealAt({ name, classId, fragment: 0 }, [content], known()),
      [Symbol.dispose]: () => kept.dispose(),
    };
  }

  /** Fetches at most the last `bytes` of a block, like a small block. They cannot be verified. */
  async downloadEnd(wanted: Wanted & { readonly bytes: number }, bytes: number, options: CallOptions = {}) {
    const from = Math.max(0, wanted.bytes - bytes);
    const { content } = await this.#fetch({ ...wanted, from }, { ...options, base: undefined, isSmall: true });
    return moveOut(content);
  }

  async #fetchVerified({ name, bytes, classId, of }: Wanted, options: DownloadOptions): Promise<Received> {
    const attempt = async (base: Base | undefined, isSuspect?: true) => {
      const received = await this.#fetch({ name, bytes, classId, of, from: 0, isSuspect }, { ...options, base });
      if (received.arrival?.name === name || hasName([received.content], name)) return received;
      give(received.content);
      return undefined;
    };
    // A difference must never stop a link, so after any failure but that of the connection, the block comes plain.
    const unlessPassing = (error: unknown) => {
      throwIfAborted(options.signal);
      throwIfBug(error);
      if (isPassing(error) || options.base === undefined) throw error;
      return undefined;
    };
    const received = (await attempt(options.base).catch(unlessPassing)) ?? (await attempt(undefined, true));
    if (received === undefined)
      throw new CopysetError('block.damaged', `site ${this.#options.site} sent wrong bytes for block ${name}`);
    if (received.savedBytes !== undefined) options.onSaved?.(Math.max(0, received.savedBytes));
    return received;
  }

  #fetch(wanted: WantedBlock, { base, isSmall, onBytes, signal, patienceMs }: DownloadOptions): Promise<Received> {
    const { site, clock } = this.#options;
    const lane = this.#lanes[isSmall === true ? 'small' : 'large'];
    const transfer = new Transfer(wanted, base, { site, clock, signal });
    return patiently({ clock, signal, patienceMs }, async (onProgress) => {
      for (;;) {
        const mayUseBase = base !== undefined && this.wantsDifferences && !this.#isProbing;
        const request = transfer.nextRequest({ maxBytes: lane.requestBytes, mayUseBase });
        const piece = await lane.request(request, { signal });
        onProgress();
        this.#options.onBytes(piece.body.byteLength);
        onBytes?.(piece.body.byteLength);
        const received = await transfer.add(request, piece);
        if (received !== undefined) return received;
      }
    });
  }

  get #isProbing(): boolean {
    return this.#mode === 'auto' && this.#limit > fastBytesPerSecond && this.#meter.needsProbe;
  }
}

function isPassing(error: unknown): boolean {
  return isCopysetError(error, 'site.unreachable', 'busy');
}

/**
 * Repeats `attempt` while the other site is unreachable or overloaded. It gives up when a minute has passed since
 * `attempt` last called `onProgress`.
 */
export async function patiently<T>(
  {
    clock,
    signal,
    patienceMs = usualPatienceMs,
  }: Pick<DownloadOptions, 'signal' | 'patienceMs'> & { readonly clock: Clock },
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
