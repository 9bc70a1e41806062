/**
 * Divides a limited number of bytes among clients, so that no client can starve the others.
 *
 * - Small and large requests are accounted separately. Each kind has a reserve that the other kind cannot use.
 * - A requester may hold at most as many bytes as remain free. All requesters with the same access key may together
 *   hold three times as many. So a single machine can get half of the capacity and a single key three quarters, and
 *   these limits shrink as other clients arrive. These are the dynamic thresholds of Choudhury and Hahne, "Dynamic
 *   Queue Length Thresholds for Shared-Memory Packet Switches", 1998.
 * - Each requester's requests are served in order of arrival, and the requesters are served round-robin.
 *
 * This file only does the accounting. The caller must wake up the granted requests that a method returns.
 */
import { assert } from '../assert.ts';
import { networkOf } from '../ip-range.ts';
import { getOrCreate } from '../memoize.ts';

/** One access key used from one network address. Anonymous requests have an empty key. */
export type Requester = { readonly key: string; readonly address: string };

/**
 * Names the party that a limit per client applies to: the verified key, or else the address. One machine usually has a
 * whole IPv6 network of 64 bits, so that counts as one address.
 */
export function shareOf({ key, address }: Requester): string {
  return key === '' ? `at ${networkOf(address)}` : key;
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

/** The bytes that one requester holds and waits for. Small and large requests have separate accounts. */
type Account = {
  readonly id: string;
  readonly key: string | undefined;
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
  readonly usedByKey: Map<string, number>;
  /** The accounts that have queued requests, in round-robin order. */
  readonly waiting: Set<Account>;
};

/** How many bytes may be held for each byte that remains free. */
const heldPerFreeByte = { requester: 1, key: 3 };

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

  /** Takes the bytes if the request can have them now; otherwise changes nothing and returns false. */
  tryTake(request: ShareRequest): boolean {
    const kind = this.#kindOf(request.bytes);
    const account = this.#open(kind, request);
    const isNext = account.queue.length === 0 && this.#nextInTurn(kind) === undefined;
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
    kind.waiting.add(account);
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
    for (let account = this.#nextInTurn(kind); account !== undefined; account = this.#nextInTurn(kind)) {
      const request = account.queue[0] as ShareRequest;
      // Stop here, so that a stream of smaller requests cannot starve this request.
      if (request.bytes > this.#freeBytes(kind)) break;
      this.#dequeue(kind, account, request);
      charge(kind, account, request.bytes);
      if (kind.waiting.delete(account)) kind.waiting.add(account);
      served.push(request);
    }
    return served;
  }

  /** Returns the first waiting account whose next request is within the account's fairness limits. */
  #nextInTurn(kind: Kind): Account | undefined {
    if (kind.waiting.size === 0) return undefined;
    return kind.waiting
      .values()
      .find((account) => this.#isWithinShare(kind, account, account.queue[0] as ShareRequest));
  }

  /** A requester or key that holds nothing is always allowed one request, however large. */
  #isWithinShare(kind: Kind, { key, usedBytes }: Account, { bytes }: ShareRequest): boolean {
    if (key === undefined) return true;
    const leftBytes = this.#freeBytes(kind) - bytes;
    const keyBytes = kind.usedByKey.get(key) ?? 0;
    if (usedBytes > 0 && usedBytes + bytes > heldPerFreeByte.requester * leftBytes) return false;
    return keyBytes === 0 || keyBytes + bytes <= heldPerFreeByte.key * leftBytes;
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
    if (account.queue.length === 0) kind.waiting.delete(account);
  }

  #open(kind: Kind, request: ShareRequest): Account {
    const id = idOf(request);
    const key = request.requester?.key;
    return getOrCreate(kind.accounts, id, () => ({ id, key, queue: [], usedBytes: 0, waitingBytes: 0, msPerByte: 0 }));
  }

  #kindOf(bytes: number): Kind {
    return bytes <= this.#options.smallBytes ? this.#small : this.#large;
  }
}

function newKind(maxBytes: number): Kind {
  return { maxBytes, usedBytes: 0, accounts: new Map(), usedByKey: new Map(), waiting: new Set() };
}

function idOf({ requester }: ShareRequest): string {
  return requester === undefined ? '' : `${requester.address} ${requester.key}`;
}

/** Adds bytes to an account, or subtracts them, and closes the account if it is idle afterwards. */
function charge(kind: Kind, account: Account, bytes: number): void {
  kind.usedBytes += bytes;
  account.usedBytes += bytes;
  if (account.usedBytes === 0 && account.queue.length === 0) kind.accounts.delete(account.id);
  if (account.key === undefined) return;
  const keyBytes = (kind.usedByKey.get(account.key) ?? 0) + bytes;
  if (keyBytes === 0) kind.usedByKey.delete(account.key);
  else kind.usedByKey.set(account.key, keyBytes);
}
