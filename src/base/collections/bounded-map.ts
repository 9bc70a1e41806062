/**
 * A map with at most `capacity` entries. When it is full, a new key evicts the entry that was set longest ago. Reading
 * does not change that order; to keep an entry that is in use, set it again.
 */
export class BoundedMap<K, V> extends Map<K, V> {
  readonly #capacity: number;

  constructor(capacity: number) {
    super();
    this.#capacity = capacity;
  }

  override set(key: K, value: V): this {
    this.delete(key);
    super.set(key, value);
    if (this.size > this.#capacity) this.delete(this.keys().next().value as K);
    return this;
  }

  // These two methods of `Map` do not call `set`, so they would exceed the capacity.
  override getOrInsert(key: K, value: V): V {
    return this.getOrInsertComputed(key, () => value);
  }

  override getOrInsertComputed(key: K, create: (key: K) => V): V {
    if (this.has(key)) return this.get(key) as V;
    const value = create(key);
    this.set(key, value);
    return value;
  }
}
