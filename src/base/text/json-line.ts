/**
 * Returns the value as one line of JSON, without the newline. `JSON.stringify` leaves the Unicode line separators as
 * they are, but `readline` splits at them, and the key of an object may contain them.
 */
export function jsonLine(value: object, replacer?: (name: string, value: unknown) => unknown): string {
  return JSON.stringify(value, replacer).replace(/[\u2028\u2029]/g, (end) => `\\u${end.charCodeAt(0).toString(16)}`);
}

/**
 * Yields the lines of a reply that end with a newline. `node:readline` would throw the error with which undici ends a
 * body that its reader has left.
 */
export async function* linesOf(body: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  const decoder = new TextDecoder();
  let unfinished = '';
  for await (const piece of body) {
    const lines = decoder.decode(piece, { stream: true }).split('\n');
    lines[0] = unfinished + lines[0];
    unfinished = lines.pop() as string;
    yield* lines;
  }
}
