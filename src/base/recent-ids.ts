import { BoundedMap } from './bounded-map.ts';

/** Remembers the latest ids of each owner, in bounded memory. One owner cannot push out the ids of the others. */
export class RecentIds {
  readonly #idsPerOwner: number;
  readonly #byOwner: BoundedMap<string, BoundedMap<string, true>>;

  constructor(limits: { readonly idsPerOwner: number; readonly owners: number }) {
    this.#idsPerOwner = limits.idsPerOwner;
    this.#byOwner = new BoundedMap(limits.owners);
  }

  has(owner: string, id: string): boolean {
    return this.#byOwner.get(owner)?.has(id) === true;
  }

  add(owner: string, id: string): void {
    const ids = this.#byOwner.get(owner) ?? new BoundedMap<string, true>(this.#idsPerOwner);
    this.#byOwner.set(owner, ids.set(id, true));
  }
}
