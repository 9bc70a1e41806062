/** Caches a result for each object, or runs work only once. */

/** Its constructor returns the given object, so a subclass adds its private fields to that object. */
class Extending {
  constructor(object: object) {
    // biome-ignore lint/correctness/noConstructorReturn: this is the purpose of the class.
    return object;
  }
}

/**
 * Calls `make` once for each object and caches the result for as long as the object exists. The result is kept in a
 * private field of the object. A WeakMap would keep short-lived objects and their results until a full garbage
 * collection.
 */
export function memoize<K extends object, V extends object | string>(make: (key: K) => V): (key: K) => V {
  class Memo extends Extending {
    readonly #value: V;

    constructor(key: K, value: V) {
      super(key);
      this.#value = value;
    }

    static of(key: K): V {
      return #value in key ? key.#value : new Memo(key, make(key)).#value;
    }
  }
  return (key) => Memo.of(key);
}

/** Returns a function whose first call starts `work`. All calls get that result, even if it is a failure. */
export function once<T>(work: () => Promise<T>): () => Promise<T> {
  let result: Promise<T> | undefined;
  return () => {
    result ??= work();
    return result;
  };
}

/** Returns a function that calls `make` when its value is first needed, and keeps it. A failure is not kept. */
export function lazy<T>(make: () => T): () => T {
  let made: { readonly value: T } | undefined;
  return () => {
    made ??= { value: make() };
    return made.value;
  };
}
