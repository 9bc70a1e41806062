/** Runs the caches of a fleet in simulated time. The disks, the connections and the site's answers are simulated. */
import { present } from '../../src/base/assert.ts';
import { type CallOptions, raceAbort } from '../../src/base/async/abort.ts';
import { mapBounded } from '../../src/base/async/promises.ts';
import { concatBytes, equalBytes } from '../../src/base/bytes.ts';
import { CopysetError } from '../../src/base/errors.ts';
import { BlockMemory } from '../../src/base/memory/block-memory.ts';
import { silentLog as log } from '../../src/base/observe/log.ts';
import { nameBlock } from '../../src/contracts/storage/block-name.ts';
import { Fleet } from '../../src/features/edge/fleet/fleet.ts';
import { memberHandlers } from '../../src/features/edge/fleet/handlers.ts';
import type { LoadRequest } from '../../src/features/edge/fleet/messages.ts';
import { SharedCache } from '../../src/features/edge/fleet/shared-cache.ts';
import { RunningFetches } from '../../src/features/edge/running-fetches.ts';
import { Upstream } from '../../src/features/edge/upstream.ts';
import { MemoryDisk } from '../../src/store/disk/memory/memory-disk.ts';
import { BlockCache, spaceFor } from '../../src/store/disk-cache/block-cache.ts';
import { handlerOf, type RpcConnection } from '../../src/store/rpc/rpc.ts';
import { SimTime } from './sim-clock.ts';

const bytes = 100;

/** The contents are fixed, so every run has the same seeders. */
export const blocks = Array.from({ length: 48 }, (_, at) => {
  const content = new Uint8Array(bytes).fill(at);
  return { name: nameBlock([content]), bytes, content };
});

/** Stands between a member and its callers. `answer` runs the member's handler. */
export type Interference = (answer: () => Promise<Uint8Array>, options: CallOptions) => Promise<Uint8Array>;

export type MemoryMember = {
  readonly fleet: Fleet;
  readonly shared: SharedCache;
  readonly cache: BlockCache;
  readonly disk: MemoryDisk;
  readonly upstream: Upstream;
  interference: Interference;
};

export class MemoryFleet {
  readonly time = new SimTime();
  readonly clock = this.time.clock();
  sentBlocks = 0;
  /** The site sends one block after the other, and needs this long for each. */
  msPerBlock = 10;
  openConnections = 0;
  readonly #members = new Map<string, MemoryMember>();
  #siteBusyUntilMs = 0;

  /** Here and below, each letter of `names` is a member. */
  static async start(names: string, budgetBlocks = blocks.length): Promise<MemoryFleet> {
    const world = new MemoryFleet();
    for (const name of names) await world.#add(name, budgetBlocks * spaceFor(bytes));
    world.list(names);
    return world;
  }

  member(name: string): MemoryMember {
    return present(this.#members.get(name), `member ${name}`);
  }

  /** Gives a list to some members, by default to those in it. */
  list(names: string, { to = names, silent = '' } = {}): void {
    const members = names.split('').map((name) => ({ name, address: name, isSilent: silent.includes(name) }));
    for (const name of to) this.member(name).fleet.adopt({ digest: names, members });
  }

  /** All these members read the blocks at the same time, `ahead` at once. Rejects if one gets wrong bytes. */
  async read(names: string, { wanted = blocks, ahead = blocks.length } = {}): Promise<void> {
    const readAll = ({ shared, cache }: MemoryMember) =>
      mapBounded(wanted, ahead, async ({ name, content }) => {
        const read = (await shared.get({ name, bytes })) ?? (await cache.read(name, undefined, {}));
        if (read === undefined || !equalBytes(read, content)) throw new Error(`block ${name} is wrong or missing`);
      });
    await this.run(Promise.all(names.split('').map((name) => readAll(this.member(name)))));
  }

  run<T>(work: Promise<T>): Promise<T> {
    return this.time.run(work, 3_600_000, 'the fleet');
  }

  async #add(name: string, budgetBytes: number): Promise<void> {
    const { clock } = this;
    const disk = new MemoryDisk();
    const memory = new BlockMemory({ budgetBytes: 0 });
    const cache = await BlockCache.open({ disk, clock, memory, verifiedForMs: 0, log, budgetBytes });
    const fleet = new Fleet({ name, clock, log, connect: ({ address }) => this.#connect(name, address) });
    const upstream = new Upstream({ token: { id: '', name: 'gpu', secret: '', addresses: [] }, clock, log });
    const fromSite = new RunningFetches((block) => this.#send(block, cache));
    const shared = new SharedCache({ fleet, cache, upstream, fromSite, clock });
    this.#members.set(name, { fleet, shared, cache, disk, upstream, interference: (answer) => answer() });
  }

  async #send({ name }: LoadRequest, cache: BlockCache): Promise<Uint8Array | undefined> {
    const content = blocks.find((block) => block.name === name)?.content;
    if (content === undefined) throw new CopysetError('block.unavailable', 'the site lacks the block');
    this.sentBlocks += 1;
    this.#siteBusyUntilMs = Math.max(this.#siteBusyUntilMs, this.time.nowMs) + this.msPerBlock;
    await this.clock.sleep(this.#siteBusyUntilMs - this.time.nowMs);
    return (await cache.put(name, content)) ? undefined : content;
  }

  #connect(caller: string, address: string): RpcConnection {
    const callee = this.member(address);
    const handlers = memberHandlers(callee);
    this.openConnections += 1;
    return {
      call: async (operation, request, { signal = new AbortController().signal, maxResponseBytes } = {}) => {
        await this.clock.sleep(1, { signal });
        const handler = handlerOf(handlers, operation);
        const answer = async () => concatBytes(...(await handler(concatBytes(...request), { caller, signal })));
        const response = await raceAbort(callee.interference(answer, { signal }), signal);
        if (maxResponseBytes !== undefined && response.byteLength > maxResponseBytes)
          throw new CopysetError('request.too_large', 'the response is too long');
        return response;
      },
      close: () => {
        this.openConnections -= 1;
      },
    };
  }
}
