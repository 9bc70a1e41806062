/**
 * Divides a limited number of bytes among clients, so that no client can starve the others.
 *
 * - Small and large requests are accounted separately. Each kind has a reserve that the other kind cannot use.
 * - A team may hold at most as many bytes as remain free from each address, whichever of its keys it uses, and three
 *   times as many in total. So a single machine can get half of the capacity and a single team three quarters, and
 *   these limits shrink as other clients arrive. These are the dynamic thresholds of Choudhury and Hahne, "Dynamic
 *   Queue Length Thresholds for Shared-Memory Packet Switches", 1998.
 * - The teams are served round-robin, and so are the addresses of a team. Those keep the order of their requests.
 *
 * This file only does the accounting. The caller must wake up the granted requests that a method returns.
 */

import { assert } from '../assert.ts';
import { networkOf } from '../net/ip-range.ts';
import { anonymousTeam, type Membership } from './team.ts';

/** One access key used from one network address, with its team. Anonymous requests have an empty key. */
export type Requester = Membership & {
  readonly key: string;
  readonly address: string;
  /** How long the request has waited to start. Its wait for memory may take that much less. */
  readonly waitedMs?: number;
};

/**
 * Names the party that a limit per client applies to: the verified team, or else the address. One machine usually has a
 * whole IPv6 network of 64 bits, so that counts as one address.
 */
export function shareOf(client: { readonly team: string | undefined; readonly address: string }): string {
  const { team = anonymousTeam, address } = client;
  return team === anonymousTeam ? `at ${networkOf(address)}` : team;
}

/** Reverses `shareOf` for a client at this address. The shares of other addresses are left out. */
export function teamsAmong(shares: readonly string[], address: string): string[] {
  const teams = shares.filter((share) => !share.startsWith('at '));
  return shares.includes(shareOf({ team: undefined, address })) ? [...teams, anonymousTeam] : teams;
}

export type ShareOptions = {
  readonly capacityBytes: number;
  /** Requests for more than this are large. */
  readonly smallBytes: number;
  /** Only small requests can use these bytes. */
  readonly reservedForSmallBytes: number;
  /** Only large requests can use these bytes. */
  readonly reservedForLargeBytes: number;
};

/**
 * A request for bytes. Pass the same object again to release or cancel it. The server's own work has no requester, and
 * the fairness limits do not apply to it.
 */
export type ShareRequest = { readonly bytes: number; readonly requester?: Requester | undefined };

/** The bytes that a team holds and waits for at one address. Small and large requests have separate accounts. */
type Account = {
  readonly id: string;
  readonly team: string | undefined;
  readonly queue: ShareRequest[];
  usedBytes: number;
  waitingBytes: number;
  /** The moving average of the wait per queued byte, or 0 if it is not known yet. The caller updates this field. */
  msPerByte: number;
};

type Kind = {
  readonly maxBytes: number;
  usedBytes: number;
  /** An account exists only while it holds or waits for something. */
  readonly accounts: Map<string, Account>;
  readonly usedByTeam: Map<string, number>;
  /** The accounts that have queued requests, by team. Both levels are in round-robin order. */
  readonly waiting: Map<Account['team'], Set<Account>>;
};

/** How many bytes may be held for each byte that remains free. */
const heldPerFreeByte = { requester: 1, team: 3 };

export class FairShares {
  readonly #options: ShareOptions;
  readonly #small: Kind;
  readonly #large: Kind;
  #waiting = 0;

  constructor(options: ShareOptions) {
    const { capacityBytes, reservedForSmallBytes, reservedForLargeBytes } = options;
    assert(reservedForSmallBytes + reservedForLargeBytes <= capacityBytes, 'the reserved parts fit into the capacity');
    this.#options = options;
    this.#small = newKind(capacityBytes - reservedForLargeBytes);
    this.#large = newKind(capacityBytes - reservedForSmallBytes);
  }

  get usedBytes(): number {
    return this.#small.usedBytes + this.#large.usedBytes;
  }

  /** The number of queued requests. */
  get waiting(): number {
    return this.#waiting;
  }

  /** The upper limit for requests of the same kind (small or large) as a request for `bytes`. */
  maxBytesFor(bytes: number): number {
    return this.#kindOf(bytes).maxBytes;
  }

  /** The queue in which this request waits or would wait. Undefined if the requester is idle. */
  queueOf(request: ShareRequest): Pick<Account, 'queue' | 'waitingBytes' | 'msPerByte'> | undefined {
    return this.#kindOf(request.bytes).accounts.get(idOf(request));
  }

  /** The number of queued requests that have the same team and kind as this one. */
  waitingOfTeam({ bytes, requester }: ShareRequest): number {
    const accounts = this.#kindOf(bytes).waiting.get(requester?.team);
    return accounts?.values().reduce((sum, { queue }) => sum + queue.length, 0) ?? 0;
  }

  /** Takes the bytes if the request can have them now; otherwise changes nothing and returns false. */
  tryTake(request: ShareRequest): boolean {
    const kind = this.#kindOf(request.bytes);
    const account = this.#open(kind, request);
    const isNext = account.queue.length === 0 && this.#nextToServe(kind) === undefined;
    const isTaken = isNext && request.bytes <= this.#freeBytes(kind) && this.#isWithinShare(kind, account, request);
    charge(kind, account, isTaken ? request.bytes : 0);
    return isTaken;
  }

  /** Takes the bytes and returns true, or queues the request and returns false. */
  takeOrQueue(request: ShareRequest): boolean {
    const kind = this.#kindOf(request.bytes);
    assert(request.bytes <= kind.maxBytes, 'a request is not larger than its kind can get');
    if (this.tryTake(request)) return true;
    const account = this.#open(kind, request);
    account.queue.push(request);
    account.waitingBytes += request.bytes;
    kind.waiting.getOrInsertComputed(account.team, () => new Set()).add(account);
    this.#waiting += 1;
    return false;
  }

  /** Gives back all or some bytes of a granted request. Returns the requests that are granted now. */
  release(request: ShareRequest, bytes = request.bytes): ShareRequest[] {
    const kind = this.#kindOf(request.bytes);
    charge(kind, this.#open(kind, request), -bytes);
    return this.#serve();
  }

  /** Removes a request from its queue. Returns the requests that are granted now. */
  cancel(request: ShareRequest): ShareRequest[] {
    const kind = this.#kindOf(request.bytes);
    const account = this.#open(kind, request);
    this.#dequeue(kind, account, request);
    charge(kind, account, 0);
    return this.#serve();
  }

  #serve(): ShareRequest[] {
    if (this.#waiting === 0) return [];
    return [...this.#serveKind(this.#small), ...this.#serveKind(this.#large)];
  }

  #serveKind(kind: Kind): ShareRequest[] {
    const served: ShareRequest[] = [];
    for (let account = this.#nextToServe(kind); account !== undefined; account = this.#nextToServe(kind)) {
      const request = account.queue[0] as ShareRequest;
      // Stop here, so that a stream of smaller requests cannot starve this request.
      if (request.bytes > this.#freeBytes(kind)) break;
      this.#dequeue(kind, account, request);
      charge(kind, account, request.bytes);
      moveToEnd(kind, account);
      served.push(request);
    }
    return served;
  }

  /** Returns the first waiting account whose next request is within the account's fairness limits. */
  #nextToServe(kind: Kind): Account | undefined {
    if (kind.waiting.size === 0) return undefined;
    return kind.waiting
      .values()
      .flatMap((accounts) => accounts.values())
      .find((account) => this.#isWithinShare(kind, account, account.queue[0] as ShareRequest));
  }

  /** A requester or team that holds nothing is always allowed one request, however large. */
  #isWithinShare(kind: Kind, { team, usedBytes }: Account, { bytes }: ShareRequest): boolean {
    if (team === undefined) return true;
    const leftBytes = this.#freeBytes(kind) - bytes;
    const teamBytes = kind.usedByTeam.get(team) ?? 0;
    if (usedBytes > 0 && usedBytes + bytes > heldPerFreeByte.requester * leftBytes) return false;
    return teamBytes === 0 || teamBytes + bytes <= heldPerFreeByte.team * leftBytes;
  }

  #freeBytes({ usedBytes, maxBytes }: Kind): number {
    return Math.min(maxBytes - usedBytes, this.#options.capacityBytes - this.usedBytes);
  }

  #dequeue(kind: Kind, account: Account, request: ShareRequest): void {
    const at = account.queue.indexOf(request);
    assert(at >= 0, 'only a queued request can leave the queue');
    account.queue.splice(at, 1);
    account.waitingBytes -= request.bytes;
    this.#waiting -= 1;
    const accounts = kind.waiting.get(account.team);
    if (account.queue.length === 0) accounts?.delete(account);
    if (accounts?.size === 0) kind.waiting.delete(account.team);
  }

  #open(kind: Kind, request: ShareRequest): Account {
    const id = idOf(request);
    const team = request.requester?.team;
    return kind.accounts.getOrInsertComputed(id, () => ({
      id,
      team,
      queue: [],
      usedBytes: 0,
      waitingBytes: 0,
      msPerByte: 0,
    }));
  }

  #kindOf(bytes: number): Kind {
    return bytes <= this.#options.smallBytes ? this.#small : this.#large;
  }
}

function newKind(maxBytes: number): Kind {
  return { maxBytes, usedBytes: 0, accounts: new Map(), usedByTeam: new Map(), waiting: new Map() };
}

/** Lets all other teams, and the other addresses of this team, go before an account that has just been served. */
function moveToEnd({ waiting }: Kind, account: Account): void {
  const accounts = waiting.get(account.team);
  if (accounts === undefined) return;
  if (accounts.delete(account)) accounts.add(account);
  waiting.delete(account.team);
  waiting.set(account.team, accounts);
}

function idOf({ requester }: ShareRequest): string {
  return requester === undefined ? '' : `${requester.address} ${requester.team}`;
}

/** Adds bytes to an account, or subtracts them, and closes the account if it is idle afterwards. */
function charge(kind: Kind, account: Account, bytes: number): void {
  kind.usedBytes += bytes;
  account.usedBytes += bytes;
  if (account.usedBytes === 0 && account.queue.length === 0) kind.accounts.delete(account.id);
  if (account.team === undefined) return;
  const teamBytes = (kind.usedByTeam.get(account.team) ?? 0) + bytes;
  if (teamBytes === 0) kind.usedByTeam.delete(account.team);
  else kind.usedByTeam.set(account.team, teamBytes);
}
