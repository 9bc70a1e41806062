/** Runs operations on the same address in order, and operations on different addresses in parallel. */

export class AddressLanes {
  readonly #last = new Map<string, Promise<unknown>>();

  /** Starts when all earlier work in this lane has settled. */
  run<T>(lane: string, work: () => Promise<T>): Promise<T> {
    const before = this.#last.get(lane) ?? Promise.resolve();
    const done = before.then(work, work);
    this.#last.set(lane, done);
    const leave = () => {
      if (this.#last.get(lane) === done) this.#last.delete(lane);
    };
    done.then(leave, leave);
    return done;
  }
}
