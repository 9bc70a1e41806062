/**
 * The running calls by their id. A plain `Map` would lengthen the pauses of the garbage collector: V8 often replaces
 * the table of a busy map, and the discarded tables keep their values alive until the next full collection. Here they
 * keep only an empty box.
 */
export class CallTable<T, Id = number> {
  readonly #boxes = new Map<Id, { call: T | undefined }>();

  get size(): number {
    return this.#boxes.size;
  }

  get(id: Id): T | undefined {
    return this.#boxes.get(id)?.call;
  }

  set(id: Id, call: T): void {
    this.#boxes.set(id, { call });
  }

  delete(id: Id): void {
    const box = this.#boxes.get(id);
    if (box !== undefined) box.call = undefined;
    this.#boxes.delete(id);
  }

  /** Returns a copy, so that the caller can delete calls while it goes through them. */
  entries(): (readonly [id: Id, call: T])[] {
    return Array.from(this.#boxes, ([id, { call }]) => [id, call as T]);
  }

  values(): T[] {
    return Array.from(this.#boxes.values(), ({ call }) => call as T);
  }
}
