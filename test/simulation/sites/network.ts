/** The links between simulated sites. They delay calls, deliver answers in small pieces, and break at any point. */
import { anySignal, type CallOptions, raceAbort, throwIfAborted } from '../../../src/base/async/abort.ts';
import { CopysetError, fromWire, toWire } from '../../../src/base/errors.ts';
import { pick, type Random } from '../../../src/base/random.ts';
import type { Peers } from '../../../src/site/peers.ts';
import type { SimSite } from './site.ts';

export class Network {
  /** The names of the sites that are cut off from all others. */
  readonly isolated = new Set<string>();
  /** The chance that a connection breaks at each step of a call. */
  breakRate = 0;
  /** The chance that a piece of a block is changed on its way. */
  flipRate = 0;
  /** The rate at which one answer carries blocks. */
  bytesPerSecond = Number.POSITIVE_INFINITY;
  /** The number of bytes that answers with blocks have carried. */
  blockBytes = 0;
  readonly #random: Random;
  readonly #sites: ReadonlyMap<string, SimSite>;

  constructor(random: Random, sites: ReadonlyMap<string, SimSite>) {
    this.#random = random;
    this.#sites = sites;
  }

  peersOf(from: SimSite): Peers {
    return { call: (site, method, request, options = {}) => this.#call(from, { site, method, request }, options) };
  }

  async *#call(from: SimSite, { site, method, request }: Call, { signal }: CallOptions): AsyncGenerator<Uint8Array> {
    const random = this.#random;
    // The calls of a crashed process never return.
    const caller = from.running ?? (await new Promise<never>(() => undefined));
    const target = this.#sites.get(site)?.running;
    const travel = async () => {
      await caller.clock.sleep(1 + random.integer(random.float() < 0.02 ? 1_500 : 30), { signal });
      const isCut = this.isolated.has(from.name) || this.isolated.has(site) || random.float() < this.breakRate;
      if (isCut || target === undefined || target.crashed.signal.aborted)
        throw new CopysetError('site.unreachable', `site ${site} does not answer`);
      return target;
    };
    const { nodes, crashed } = await travel();
    const handler = pick(random, nodes).methods.find(({ name }) => name === method);
    if (handler === undefined) throw new CopysetError('site.refused', `site ${site} has no method ${method}`);
    const answer = handler
      .answer({ name: from.name, number: from.number }, request, { signal })
      [Symbol.asyncIterator]();
    for (;;) {
      const next = await raceAbort(answer.next(), anySignal(signal, crashed.signal)).catch(async (error: unknown) => {
        throwIfAborted(signal);
        await travel();
        throw fromWire(toWire(error));
      });
      if (next.done === true) return;
      const cut = handler.isBulk === true ? random.integer(next.value.byteLength) : 0;
      for (const piece of [next.value.subarray(0, cut), next.value.subarray(cut)].filter(({ length }) => length > 0)) {
        if (handler.isBulk === true && Number.isFinite(this.bytesPerSecond))
          await caller.clock.sleep((1000 * piece.byteLength) / this.bytesPerSecond, { signal });
        await travel();
        yield handler.isBulk === true ? this.#carryBlocks(piece) : piece;
      }
    }
  }

  #carryBlocks(piece: Uint8Array): Uint8Array {
    this.blockBytes += piece.byteLength;
    if (this.#random.float() >= this.flipRate) return piece;
    const changed = Uint8Array.from(piece);
    changed[piece.byteLength - 1] = (piece.at(-1) as number) ^ 1;
    return changed;
  }
}

type Call = { readonly site: string; readonly method: string; readonly request: Uint8Array };
