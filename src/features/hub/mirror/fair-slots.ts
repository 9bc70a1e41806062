/** Limits concurrent work, so that one client can use only half of the slots and a part of the queue. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { shareOf } from '../../../base/async/fair-shares.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { getOrCreate } from '../../../base/memoize.ts';
import type { Cause } from './contract.ts';

const maxWaitingPerClient = 256;
const maxWaiting = 1024;

type Need = Cause & { readonly slots?: number };

export class FairSlots {
  readonly #name: string;
  readonly #all: Semaphore;
  readonly #byClient = new Map<string, Semaphore>();

  constructor(name: string, slots: number) {
    this.#name = name;
    this.#all = new Semaphore(name, slots, maxWaiting);
  }

  wouldWait({ requester, slots = 1 }: Need): boolean {
    const isFull = (each?: Semaphore) => each !== undefined && (each.waiting > 0 || each.inUse + slots > each.capacity);
    return isFull(this.#all) || isFull(this.#byClient.get(clientOf({ requester })));
  }

  /** Rejects with `busy` if a queue is full. */
  async use<T>({ requester, slots = 1 }: Need, work: () => Promise<T>, options: CallOptions) {
    const client = clientOf({ requester });
    const create = () => new Semaphore(this.#name, this.#all.capacity / 2, maxWaitingPerClient);
    const own = getOrCreate(this.#byClient, client, create);
    try {
      return await own.use(slots, () => this.#all.use(slots, work, options), options);
    } finally {
      if (own.inUse + own.waiting === 0) this.#byClient.delete(client);
    }
  }
}

/** A client is a team, or the address of an anonymous sender. */
function clientOf({ requester }: Cause): string {
  return requester === undefined ? '' : shareOf(requester);
}
