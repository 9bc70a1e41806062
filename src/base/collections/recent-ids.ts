/** A bounded memory of ids that were seen recently. */
import { BoundedMap } from './bounded-map.ts';

/** Remembers the latest ids of each scope, in bounded memory. One scope cannot push out the ids of the others. */
export class RecentIds {
  readonly #idsPerScope: number;
  readonly #byScope: BoundedMap<string, BoundedMap<string, true>>;

  constructor(limits: { readonly idsPerScope: number; readonly scopes: number }) {
    this.#idsPerScope = limits.idsPerScope;
    this.#byScope = new BoundedMap(limits.scopes);
  }

  has(scope: string, id: string): boolean {
    return this.#byScope.get(scope)?.has(id) === true;
  }

  add(scope: string, id: string): void {
    const ids = this.#byScope.get(scope) ?? new BoundedMap<string, true>(this.#idsPerScope);
    this.#byScope.set(scope, ids.set(id, true));
  }
}
