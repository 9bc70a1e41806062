/**
 * Returns the value as one line of JSON, without the newline. `JSON.stringify` leaves the Unicode line separators as
 * they are, but `readline` splits at them, and the key of an object may contain them.
 */
export function jsonLine(value: object, replacer?: (name: string, value: unknown) => unknown): string {
  return JSON.stringify(value, replacer).replace(/[\u2028\u2029]/g, (end) => `\\u${end.charCodeAt(0).toString(16)}`);
}
