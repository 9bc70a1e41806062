/**
 * Many members want the same block at once, and the site should send it once. So each block has a seeder: the member
 * that ranks best for it and is not being skipped. A member that lacks a block takes these steps:
 *
 * 1. It calls `read` at the seeder. If the seeder lacks the block, it calls `load` and then `read` again.
 * 2. It verifies the bytes against the block's name, and keeps a copy.
 * 3. If the seeder fails, it turns to the next member. When it is next in rank itself, or three have failed, it acts as
 *    seeder.
 *
 * A seeder tries `read` at the best other member, which may be the former seeder, and then asks the site.
 *
 * Members may have different lists, so two can take each other for the seeder. They cannot deadlock, because a seeder
 * never calls `load`, and shares neither fetches nor memory with step 1.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { eachBounded } from '../../../base/async/promises.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { giveAtEnd, moveOut } from '../../../base/memory/block-memory.ts';
import { TeamSemaphore } from '../../../base/teams/team-semaphore.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { hasName, nameHashOf } from '../../../contracts/storage/block-name.ts';
import type { BlockCache } from '../../../store/disk-cache/block-cache.ts';
import { takeArrival } from '../../../store/rpc/blocks/arrival-checksums.ts';
import { checksumTable } from '../../../store/volume/stored-form.ts';
import { maxManifestBytes } from '../../sites/blocks/download.ts';
import { fetchQueue, RunningFetches } from '../running-fetches.ts';
import type { Upstream } from '../upstream.ts';
import { type Fleet, maxAsked } from './fleet.ts';
import type { Member } from './member.ts';
import type { LoadRequest as Block } from './messages.ts';

/** The content of a block that the cache could not store, or undefined if the cache has the block. */
type Unstored = Uint8Array | undefined;
type Received = { readonly unstored: Unstored };

export type SharedCacheOptions = CallOptions & {
  readonly fleet: Fleet;
  readonly cache: Pick<BlockCache, 'touch' | 'put'>;
  readonly upstream: Pick<Upstream, 'isDown' | 'throwIfDown' | 'whileUp'>;
  /** Fetches a block from the site, verifies it and stores it. */
  readonly fromSite: RunningFetches<Unstored>;
  readonly clock: Clock;
};

const minChargedBytes = 32 * KiB;
/** After a block could not be stored, the member seeds nothing for this long, unless another block can be stored. */
const refuseForMs = 60_000;
const probeBounds = { atOnce: 64, maxBytes: 64, bytesOf: () => 1 };

export class SharedCache {
  readonly #options: SharedCacheOptions;
  readonly #fromSeeders: RunningFetches<Unstored>;
  readonly #fromFormerSeeders: RunningFetches<{ askedBytes: Block['bytes']; received: Received | undefined }>;
  /** These calls hold no memory here, but a connection to another member carries only a limited number. */
  readonly #loads = new TeamSemaphore('loads at seeders', {
    capacity: 8_192,
    capacityOfTeam: 1_024,
    maxWaitersOfTeam: 16_384,
  });
  readonly #probes = fetchQueue('searches for blocks in the fleet', 256);
  /** A seeder waits only half as long for its predecessor, so that its own callers do not blame it for the delay. */
  readonly #roles = {
    reader: { isCopy: true, share: 1, memory: fetchQueue('blocks from seeders', 64 * MiB) },
    seeder: { isCopy: false, share: 1 / 2, memory: fetchQueue('blocks from former seeders', 32 * MiB) },
  };
  #refusesUntilMs = Number.NEGATIVE_INFINITY;

  constructor(options: SharedCacheOptions) {
    const withPermits = { signal: options.signal, needsPermit: true };
    this.#options = options;
    this.#fromSeeders = new RunningFetches((block, call) => this.#askSeeders(block, call), withPermits);
    this.#fromFormerSeeders = new RunningFetches(
      async (block, call) => ({ askedBytes: block.bytes, received: await this.#askFormerSeeders(block, call) }),
      withPermits,
    );
  }

  /**
   * Gets a block for this member. Rejects with `site.unreachable` if the fleet lacks it and the site is known to be
   * down. The signal does not affect other callers.
   */
  async get(block: Block, options: CallOptions = {}): Promise<Unstored> {
    return this.#options.cache.touch(block.name) ? undefined : await this.#fromSeeders.join(block, options);
  }

  /** Answers `load`. A seeder that cannot store blocks refuses, because it would fetch one again for each caller. */
  async loadForOther(block: Block, options: CallOptions): Promise<void> {
    if (this.#options.cache.touch(block.name)) return;
    if (!this.#canStore || (await this.#actAsSeeder(block, options)) !== undefined)
      throw new CopysetError('disk.full', `member ${this.#options.fleet.name} cannot store blocks`);
  }

  /** Rejects with `site.unreachable` if the site is down, and no other member has one of the blocks. */
  async requireAvailable(blocks: readonly Block[], options: CallOptions): Promise<void> {
    const { fleet, upstream } = this.#options;
    const probe = async ({ name, bytes = 0 }: Block) => {
      using _ = await this.#probes.acquire(1, options);
      const found = await fleet.readRange(name, { from: 0, to: 0, of: bytes }, { ...options, isLastResort: true });
      if (found === undefined) upstream.throwIfDown();
    };
    if (upstream.isDown) await eachBounded(blocks, probeBounds, probe, options);
  }

  /** Resolves when all running fetches have ended. Abort the signal of the options first. */
  async settled(): Promise<void> {
    await Promise.all([this.#fromSeeders.settled(), this.#fromFormerSeeders.settled()]);
  }

  get #canStore(): boolean {
    return this.#options.clock.monotonicMs() >= this.#refusesUntilMs;
  }

  async #askSeeders(block: Block, { signal }: CallOptions): Promise<Unstored> {
    const { fleet } = this.#options;
    let failures = 0;
    for (const member of fleet.rank(block.name)) {
      const isSelf = member.name === fleet.name;
      if (failures === maxAsked || (isSelf && this.#canStore)) break;
      if (isSelf || !member.mayLoad) continue;
      const received = await this.#askSeeder(member, block, { signal });
      if (received !== undefined) return received.unstored;
      failures += 1;
    }
    return await this.#actAsSeeder(block, { signal });
  }

  async #askSeeder(seeder: Member, block: Block, options: CallOptions): Promise<Received | undefined> {
    const cached = await this.#receive(seeder, block, 'reader', options);
    // A call outlasts its readers. Otherwise a seeder that hangs would never be skipped if clients give up sooner.
    const load = () => seeder.load(block, this.#options);
    if (cached !== undefined || !(await this.#loads.use(1, load, options))) return cached;
    const loaded = await this.#receive(seeder, block, 'reader', options);
    // A seeder that loses a block so soon would fetch it again for each caller.
    if (loaded === undefined) seeder.skip('failing');
    return loaded;
  }

  async #actAsSeeder(block: Block, options: CallOptions): Promise<Unstored> {
    const { fleet, cache, upstream, fromSite } = this.#options;
    const isArriving = fromSite.has(block.name) && !upstream.isDown;
    const received = isArriving ? undefined : await this.#joinFormerSeeders(block, options);
    if (received !== undefined || cache.touch(block.name)) return received?.unstored;
    const fetch = () => upstream.whileUp((call) => fromSite.join(block, call), options);
    const unstored = await fleet.patience.measure(fetch);
    this.#noteStored(unstored === undefined);
    return unstored;
  }

  /** A false size in another member's `load` makes a read fail, so only a failure with the caller's size counts. */
  async #joinFormerSeeders(block: Block, options: CallOptions): Promise<Received | undefined> {
    for (;;) {
      const { askedBytes, received } = await this.#fromFormerSeeders.join(block, options);
      if (received !== undefined || askedBytes === block.bytes) return received;
    }
  }

  async #askFormerSeeders(block: Block, options: CallOptions): Promise<Received | undefined> {
    const { fleet, upstream } = this.#options;
    for (const member of upstream.isDown ? fleet.lastResorts(block.name) : fleet.likelyHolders(block.name, 1)) {
      const received = await this.#receive(member, block, 'seeder', options);
      if (received !== undefined) return received;
    }
    return undefined;
  }

  /** Reads, verifies and stores a block. Resolves with undefined if the member does not send the right bytes. */
  async #receive(
    member: Member,
    block: Block,
    role: 'reader' | 'seeder',
    waiting: CallOptions,
  ): Promise<Received | undefined> {
    const { cache, upstream, signal } = this.#options;
    const { name, bytes = maxManifestBytes } = block;
    const { memory, share, isCopy } = this.#roles[role];
    using _ = await memory.acquire(Math.max(minChargedBytes, bytes), waiting);
    if (cache.touch(name)) return { unstored: undefined };
    const isLastResort = role === 'seeder' && upstream.isDown;
    const computesName = nameHashOf(name) === 'blake3';
    const content = await member.read(
      { name },
      { computesName, chunksFrom: 0, maxResponseBytes: bytes, signal, share, isLastResort },
    );
    if (content === undefined) return undefined;
    using _content = giveAtEnd([content]);
    // Small blocks do not arrive on a block connection, so no data thread has hashed them.
    const { name: found, checksums } = takeArrival(content, 0);
    if (found !== name && !hasName([content], name)) {
      member.skip('wrong-bytes');
      return undefined;
    }
    const isStored = await cache.put(name, content, { isCopy, table: checksumTable([content], checksums) });
    this.#noteStored(isStored);
    return { unstored: isStored ? undefined : moveOut(content) };
  }

  #noteStored(isStored: boolean): void {
    this.#refusesUntilMs = isStored ? Number.NEGATIVE_INFINITY : this.#options.clock.monotonicMs() + refuseForMs;
  }
}
