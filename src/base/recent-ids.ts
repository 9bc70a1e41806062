/** Remembers the latest ids of each owner, in bounded memory. One owner cannot push out the ids of the others. */
export class RecentIds {
  readonly #limits: { readonly idsPerOwner: number; readonly owners: number };
  /** The owner that has added an id last is at the end. */
  readonly #byOwner = new Map<string, Set<string>>();

  constructor(limits: { readonly idsPerOwner: number; readonly owners: number }) {
    this.#limits = limits;
  }

  has(owner: string, id: string): boolean {
    return this.#byOwner.get(owner)?.has(id) === true;
  }

  add(owner: string, id: string): void {
    const ids = this.#byOwner.get(owner) ?? new Set();
    this.#byOwner.delete(owner);
    this.#byOwner.set(owner, ids.add(id));
    dropOldest(ids, this.#limits.idsPerOwner);
    dropOldest(this.#byOwner, this.#limits.owners);
  }
}

export function dropOldest(entries: Set<string> | Map<string, unknown>, limit: number): void {
  const [oldest = ''] = entries.keys();
  if (entries.size > limit) entries.delete(oldest);
}
