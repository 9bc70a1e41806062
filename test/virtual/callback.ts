export type Callback = (error: unknown, ...results: unknown[]) => void;

/** Passes the results of `work`, or its error, to a callback in Node's style. An error of the callback is uncaught. */
export function callBack(done: Callback, work: () => Promise<unknown[]>): void {
  const finish = (args: Parameters<Callback>) => done(...args);
  work().then(
    (results) => finish([null, ...results]),
    (error: unknown) => finish([error]),
  );
}
