/** Long work without I/O, written so that its caller decides when it pauses. */

/** It yields wherever it may pause. A server runs it with `computeInSteps`. */
export type Computation<T> = Generator<void, T, void>;

/** Runs a computation without pauses. Use it for small inputs, and in clients. */
export function computeAtOnce<T>(computation: Iterator<unknown, T>): T {
  for (let next = computation.next(); ; next = computation.next()) if (next.done === true) return next.value;
}

/** Works like `map`, and yields after every few items. */
export function* mapping<T, R>(items: Iterable<T>, convert: (item: T) => R): Computation<R[]> {
  const results: R[] = [];
  for (const item of items) if (results.push(convert(item)) % 64 === 0) yield;
  return results;
}

/** Works like `filter`, and yields after every few items. */
export function* filtering<T>(items: Iterable<T>, test: (item: T) => boolean): Computation<T[]> {
  const kept: T[] = [];
  yield* mapping(items, (item) => test(item) && kept.push(item));
  return kept;
}

/** Concatenates the pieces. The result has its memory to itself, so a caller may detach that. */
export function* joining(pieces: readonly Uint8Array[]): Computation<Uint8Array<ArrayBuffer>> {
  const whole = Buffer.allocUnsafeSlow(pieces.reduce((sum, piece) => sum + piece.byteLength, 0));
  let at = 0;
  for (const piece of pieces) {
    whole.set(piece, at);
    at += piece.byteLength;
    yield;
  }
  return whole;
}
