/**
 * Loads a model on more members than one machine can run, in simulated time. The ranking, the calls between members,
 * their memory for received blocks, their patience and the read-ahead are the production code. The links, the site and
 * the caches are simulated: a cache is never full, only links take time, and a few bytes stand for each block.
 */
import { present } from '../../src/base/assert.ts';
import { Semaphore } from '../../src/base/async/semaphore.ts';
import { concatBytes, utf8 } from '../../src/base/bytes.ts';
import type { Clock } from '../../src/base/clock.ts';
import { createLog } from '../../src/base/observe/log.ts';
import { dayMs } from '../../src/base/units.ts';
import { type BlockName, nameBlock } from '../../src/contracts/storage/block-name.ts';
import { blocksPerPage } from '../../src/features/edge/fetcher.ts';
import { Fleet } from '../../src/features/edge/fleet/fleet.ts';
import { memberHandlers } from '../../src/features/edge/fleet/handlers.ts';
import { SharedCache } from '../../src/features/edge/fleet/shared-cache.ts';
import { maxAheadInFleetBytes, ReadAhead } from '../../src/features/edge/read-ahead.ts';
import { RunningFetches } from '../../src/features/edge/running-fetches.ts';
import type { RpcConnection, RpcHandlers } from '../../src/store/rpc/rpc.ts';
import { SimTime } from '../../test/support/sim-clock.ts';
import type { Load, Scenario } from './scenario.ts';
import { SimulatedLink } from './simulated-link.ts';

type World = Scenario & {
  readonly clock: Clock;
  readonly site: SimulatedLink;
  /** The content of each block, in the order of the file. */
  readonly model: ReadonlyMap<BlockName, Uint8Array>;
  readonly members: Map<string, SimulatedMember>;
};

const roundTripMs = 0.2;

/** The same scenario always has the same result. */
export async function simulateLoad(scenario: Scenario): Promise<Load> {
  const time = new SimTime();
  const clock = time.clock();
  const contents = Array.from({ length: scenario.blocks }, (_, at) => utf8(`block ${at}`));
  const model = new Map(contents.map((content) => [nameBlock([content]), content]));
  const site = new SimulatedLink(clock, scenario.bytesPerSecond);
  const world: World = { ...scenario, clock, site, model, members: new Map() };
  const names = Array.from({ length: scenario.edges }, (_, at) => `gpu${at + 1}`);
  for (const name of names)
    world.members.set(name, new SimulatedMember(world, name, scenario.isFleet ? names : [name]));
  await time.run(Promise.all(world.members.values().map((member) => member.readModel())), dayMs, 'loading the model');
  return { ms: time.nowMs, siteBytes: site.sentBytes };
}

/** The simulated links have so little delay that this many requests fill them. */
const requestsAtOnce = 6;

class SimulatedMember {
  readonly #world: World;
  readonly #link: SimulatedLink;
  readonly #cache = endlessCache();
  readonly #shared: SharedCache;
  readonly #handlers: RpcHandlers;
  readonly #requests: Semaphore;

  constructor(world: World, name: string, listed: readonly string[]) {
    const { clock } = world;
    this.#world = world;
    this.#link = new SimulatedLink(clock, world.bytesPerSecond);
    this.#requests = new Semaphore('requests to the site', requestsAtOnce, world.blocks);
    const log = createLog({ level: 'error', clock, write: console.error });
    const fleet = new Fleet({ name, clock, log, connect: (member) => this.#connect(member.name) });
    fleet.adopt({ digest: '', members: listed.map((each) => ({ name: each, address: each, isSilent: false })) });
    this.#shared = new SharedCache({
      fleet,
      clock,
      cache: this.#cache,
      upstream: { isDown: false, throwIfDown: () => undefined, whileUp: (work, call) => work(call) },
      fromSite: new RunningFetches<Uint8Array | undefined>((block) => this.#fetchFromSite(block.name)),
    });
    this.#handlers = memberHandlers({ cache: this.#cache, shared: this.#shared });
  }

  async readModel(): Promise<void> {
    const { model, blockBytes } = this.#world;
    const blocks = Array.from(model.keys(), (name) => ({ name, bytes: blockBytes }));
    const ahead = new ReadAhead((block) => this.#shared.get(block));
    for (const [at, block] of blocks.entries()) {
      ahead.advance(blocks.slice(at, at + blocksPerPage), maxAheadInFleetBytes);
      await this.#shared.get(block);
    }
  }

  async #fetchFromSite(name: BlockName): Promise<undefined> {
    const { clock, site, model, blockBytes } = this.#world;
    using _ = await this.#requests.acquire(1);
    await clock.sleep(roundTripMs);
    await site.send(this.#link, blockBytes);
    await this.#cache.put(name, present(model.get(name), 'a block of the model'));
  }

  #connect(name: string): RpcConnection {
    const { clock, members, blockBytes } = this.#world;
    const callee = present(members.get(name), 'a listed member');
    return {
      call: async (operation, request, { signal = new AbortController().signal } = {}) => {
        await clock.sleep(roundTripMs, { signal });
        const handle = present(callee.#handlers[operation], 'a handler');
        const answer = concatBytes(...(await handle(concatBytes(...request), { caller: 'a member', signal })));
        if (answer.byteLength > 0) await callee.#link.send(this.#link, blockBytes, { signal });
        return answer;
      },
      close: () => undefined,
    };
  }
}

function endlessCache() {
  const blocks = new Map<BlockName, Uint8Array>();
  return {
    touch: (name: BlockName) => blocks.has(name),
    sizeOf: (name: BlockName) => blocks.get(name)?.byteLength,
    readForMember: async (name: BlockName) => blocks.get(name),
    put: async (name: BlockName, content: Uint8Array) => {
      blocks.set(name, content);
      return true;
    },
  };
}
