/**
 * The block connections to all nodes of one site. A call goes only to an address that has an open connection, so an
 * address that never answers delays no call. Each large call gets a connection to itself, because with the kernel's
 * default buffers one connection carries less than 2 MiB in a round trip.
 */
import { raceAbort, throwIfAborted } from '../../../../base/async/abort.ts';
import { equalBytes } from '../../../../base/bytes.ts';
import { settlesWithin } from '../../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../../base/errors.ts';
import { BlockLine, type BlockRequest, type LineDependencies } from './block-line.ts';
import { dialError, headStartMs, type Route } from './dial.ts';
import { handshakeMs } from './protocol.ts';

/** The addresses of a site share these connections equally. Each address may have at least one of each kind. */
const maxLines = { large: 32, small: 16 };
/** A small call joins fewer than this many others on an open connection, instead of waiting for a new one. */
const smallCallsPerLine = 4;
const maxCalls = 16_384;
/** Behind a load balancer, the same address can lead to a dead node and then to a live one. */
const maxAttempts = 4;
/** After a failure, an address is used only if there is no other, for this long. */
const avoidMs = 5000;

export class BlockPool {
  readonly #deps: LineDependencies;
  /** The connection that has had no new call for the longest time comes first. */
  readonly #lines = new Set<BlockLine>();
  readonly #avoidUntilMs = new Map<string, number>();
  #route: Route;
  #reaching: Promise<void> | undefined;
  #calls = 0;
  #closed: CopysetError | undefined;

  constructor(route: Route, deps: LineDependencies) {
    this.#route = route;
    this.#deps = deps;
  }

  /** Stops using the connections that the route no longer describes. */
  follow(route: Route): void {
    const isSameKey = route.identity === this.#route.identity && equalBytes(route.key, this.#route.key);
    this.#route = route;
    for (const line of this.#lines) if (!isSameKey || !route.addresses.includes(line.address)) line.retire();
    for (const address of this.#avoidUntilMs.keys())
      if (!route.addresses.includes(address)) this.#avoidUntilMs.delete(address);
  }

  async call(asked: BlockRequest): Promise<Uint8Array> {
    if (this.#calls >= maxCalls) throw new CopysetError('busy', `Too many calls wait for site ${this.#deps.site}`);
    this.#calls += 1;
    try {
      for (let attempt = 1; ; attempt++) {
        const answer = await this.#attempt(asked, { isRepeat: attempt > 1 });
        if (answer instanceof Uint8Array) return answer;
        if (attempt === maxAttempts || this.#closed !== undefined) throw this.#closed ?? answer;
      }
    } finally {
      this.#calls -= 1;
    }
  }

  close(reason: CopysetError): void {
    this.#closed = reason;
    for (const line of this.#lines) line.close();
  }

  /** Resolves with an error if the call may succeed on another connection. */
  async #attempt(asked: BlockRequest, { isRepeat }: { readonly isRepeat: boolean }) {
    const { site } = this.#deps;
    const { signal, isSmall = false } = asked;
    if (!this.#lines.values().some(isUsable)) await raceAbort(this.#reach(isSmall), signal);
    throwIfAborted(signal);
    const line = this.#choose(asked, isRepeat);
    if (line === undefined)
      return dialError(site, this.#route, [new CopysetError('closed', 'the connection was closed')]);
    const outcome = await line.call(asked);
    if ('answer' in outcome) return outcome.answer;
    if ('loss' in outcome) return dialError(site, { ...this.#route, addresses: [line.address] }, [outcome.loss]);
    const { error } = outcome;
    if (signal?.aborted || !isCopysetError(error, 'not_serving', 'closed', 'kv.unreachable', 'site.refused'))
      throw error;
    // The node that answered may be cut off from the rest of its site.
    this.#avoid(line.address);
    line.retire();
    if (error.code === 'not_serving' || error.code === 'closed') return error;
    throw error;
  }

  /** Resolves when a connection is open. All calls that need one wait for the same attempts. */
  #reach(isSmall: boolean): Promise<void> {
    this.#reaching ??= this.#dialRepeatedly(isSmall).finally(() => {
      this.#reaching = undefined;
    });
    return this.#reaching;
  }

  async #dialRepeatedly(isSmall: boolean): Promise<void> {
    const { clock } = this.#deps;
    const beganMs = clock.monotonicMs();
    for (let attempt = 1; ; attempt++) {
      const error = await this.#dialAll(isSmall);
      if (this.#closed !== undefined) throw this.#closed;
      if (error === undefined) return;
      if (attempt === maxAttempts || clock.monotonicMs() - beganMs >= handshakeMs / 2) throw error;
    }
  }

  /** Tries all addresses at once, and the fallbacks after a head start. Resolves with an error if none answers. */
  async #dialAll(isSmall: boolean): Promise<CopysetError | undefined> {
    const { site, clock } = this.#deps;
    const beganMs = clock.monotonicMs();
    const dial = (address: string) => (this.#linesTo(address)[0] ?? this.#open(address, isSmall)).opened;
    const route = this.#route;
    const own = this.#ownAddresses();
    const attempts = own.map(dial);
    await settlesWithin(Promise.any(attempts), headStartMs, { clock });
    const isDone = this.#closed !== undefined || this.#lines.values().some(isUsable);
    const fallbacks = isDone ? [] : route.addresses.filter((address) => !own.includes(address));
    try {
      await Promise.any([...attempts, ...fallbacks.map(dial)]);
    } catch (error) {
      return dialError(site, { ...route, addresses: [...own, ...fallbacks] }, (error as AggregateError).errors);
    }
    // The other nodes get as much time again, or all the calls that are waiting would go to the fastest one.
    await settlesWithin(Promise.allSettled(attempts), Math.min(headStartMs, clock.monotonicMs() - beganMs), { clock });
    return undefined;
  }

  /** Returns undefined if no connection is open. */
  #choose({ isSmall = false }: BlockRequest, isRepeat: boolean): BlockLine | undefined {
    const addresses = this.#bestAddresses(isSmall);
    if (addresses.length === 0) return undefined;
    const callsTo = (address: string) => this.#linesTo(address).reduce((sum, { calls }) => sum + calls, 0);
    const line = this.#chooseLine(least(addresses, callsTo) as string, { isSmall, isRepeat });
    this.#lines.delete(line);
    this.#lines.add(line);
    return line;
  }

  /** Returns the best of the addresses that have an open connection, and tries the others for later calls. */
  #bestAddresses(isSmall: boolean): readonly string[] {
    const nowMs = this.#deps.clock.monotonicMs();
    const own = this.#ownAddresses();
    const fit = own.filter((address) => (this.#avoidUntilMs.get(address) ?? nowMs) <= nowMs);
    const open = [...new Set([...this.#lines].filter(isUsable).map(({ address }) => address))];
    if (open.length === 0) return open;
    for (const address of fit) if (this.#linesTo(address).length === 0) this.#open(address, isSmall);
    const choices = [fit, own].map((wanted) => open.filter((address) => wanted.includes(address)));
    return choices.find(({ length }) => length > 0) ?? open;
  }

  /** A call that is repeated prefers an open connection, because a load balancer may still know a dead node. */
  #chooseLine(address: string, { isSmall, isRepeat }: { readonly isSmall: boolean; readonly isRepeat: boolean }) {
    const lines = this.#linesTo(address).filter((line) => line.isSmall === isSmall);
    const open = least(lines.filter(isUsable), ({ calls }) => calls);
    if (open !== undefined && (open.calls === 0 || isRepeat)) return open;
    const limit = maxLines[isSmall ? 'small' : 'large'] / Math.max(1, this.#ownAddresses().length);
    const isFull = lines.length >= Math.max(1, Math.floor(limit));
    if (!isFull && lines.every(({ calls }) => calls > 0)) lines.push(this.#open(address, isSmall));
    if (open !== undefined && isSmall && open.calls < smallCallsPerLine) return open;
    return least(lines, ({ calls }) => calls) as BlockLine;
  }

  #open(address: string, isSmall: boolean): BlockLine {
    const onClose = (failure: CopysetError | undefined) => {
      this.#lines.delete(line);
      if (failure !== undefined) this.#avoid(address);
    };
    const line: BlockLine = new BlockLine({ ...this.#deps, address, route: this.#route, isSmall, onClose });
    this.#lines.add(line);
    return line;
  }

  #avoid(address: string): void {
    this.#avoidUntilMs.set(address, this.#deps.clock.monotonicMs() + avoidMs);
  }

  #ownAddresses(): readonly string[] {
    const { addresses, fallbacks = [] } = this.#route;
    return addresses.filter((address) => !fallbacks.includes(address));
  }

  #linesTo(address: string): BlockLine[] {
    return [...this.#lines].filter((line) => line.address === address && !line.isRetired);
  }
}

function isUsable(line: BlockLine): boolean {
  return line.isOpen && !line.isRetired;
}

/** Returns the first of the items with the lowest cost. */
function least<T>(items: readonly T[], costOf: (item: T) => number): T | undefined {
  const costs = items.map(costOf);
  return items[costs.indexOf(Math.min(...costs))];
}
