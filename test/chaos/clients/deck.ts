import { type Random, shuffled } from '../../../src/base/random.ts';

/** Deals choices from a shuffled deck, so that even a short run meets all of them. */
export class Decks {
  readonly #left = new Map<string, number[]>();

  /** Returns every card once, in random order, before it returns one again. Calls with one name share a deck. */
  deal<T>(random: Random, name: string, cards: readonly T[]): T {
    const id = `${name} ${cards.length}`;
    if (!this.#left.get(id)?.length) this.#left.set(id, shuffled(random, [...cards.keys()]));
    return cards[this.#left.get(id)?.pop() ?? 0] as T;
  }
}
