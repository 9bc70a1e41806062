/** Helpers for byte strings. Keys are compared as unsigned bytes, never as JavaScript strings. */

export const emptyBytes: Uint8Array = new Uint8Array(0);

const encoder = new TextEncoder();
const strictDecoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

const poolBytes = 16 * 1024;

/**
 * Allocates zeroed memory for a key or a header. Small arrays are slices of one pooled ArrayBuffer, because a separate
 * allocation would cost more than everything else that is done with them. Copy an array that must live long, and never
 * transfer its buffer.
 */
export const shortLivedBytes = newPool();

function newPool(): (bytes: number) => Uint8Array {
  let pool = new ArrayBuffer(poolBytes);
  let usedBytes = 0;
  return (bytes) => {
    if (bytes > poolBytes / 4) return new Uint8Array(bytes);
    if (usedBytes + bytes > poolBytes) {
      pool = new ArrayBuffer(poolBytes);
      usedBytes = 0;
    }
    usedBytes += bytes;
    return new Uint8Array(pool, usedBytes - bytes, bytes);
  };
}

/** Copies the bytes into memory that is allocated with `shortLivedBytes`. */
export function shortLivedCopy(bytes: Uint8Array): Uint8Array {
  const copy = shortLivedBytes(bytes.byteLength);
  copy.set(bytes);
  return copy;
}

/** Like `shortLivedBytes`, for callers that need the methods of Buffer. */
export function shortLivedBuffer(bytes: number): Buffer {
  return Uint8Array.prototype.fill.call(Buffer.allocUnsafe(bytes), 0) as Buffer;
}

/** Decodes the digits of an id or a name, which are known to be hex. This is faster than calling native code. */
export function writeHex<T extends Uint8Array>(digits: string, into: T, at = 0): T {
  for (let digit = 0; digit < digits.length; digit += 2) {
    const high = digits.charCodeAt(digit);
    const low = digits.charCodeAt(digit + 1);
    // In ASCII, letters have bit 6 set and digits do not. The low four bits of "a" are 1, so adding 9 gives 10.
    into[at + digit / 2] = ((high & 15) + 9 * (high >> 6)) * 16 + (low & 15) + 9 * (low >> 6);
  }
  return into;
}

export function utf8(text: string): Uint8Array {
  return encoder.encode(text);
}

/** The text, or undefined when the bytes are not valid UTF-8. */
export function fromUtf8(bytes: Uint8Array): string | undefined {
  try {
    return strictDecoder.decode(bytes);
  } catch {
    return undefined; // a TypeError means invalid UTF-8
  }
}

/** A view of the same memory as a Buffer; copies nothing. */
export function asBuffer(bytes: Uint8Array): Buffer {
  return bytes instanceof Buffer ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

export function hex(bytes: Uint8Array): string {
  return Buffer.prototype.toString.call(bytes, 'hex');
}

/** Undefined if `text` is not hex or has an odd number of digits. */
export function fromHex(text: string): Uint8Array | undefined {
  if (!/^(?:[0-9a-fA-F]{2})*$/.test(text)) return undefined;
  return new Uint8Array(Buffer.from(text, 'hex'));
}

/** Compares unsigned bytes and returns a negative number, zero or a positive number. A prefix sorts first. */
export function compareBytes(left: Uint8Array, right: Uint8Array): number {
  return Buffer.compare(left, right);
}

export function equalBytes(left: Uint8Array, right: Uint8Array): boolean {
  return left.byteLength === right.byteLength && Buffer.compare(left, right) === 0;
}

/** Whether `bytes` equals the joined pieces. */
export function equalsPieces(bytes: Uint8Array, pieces: readonly Uint8Array[]): boolean {
  let at = 0;
  for (const piece of pieces) {
    if (!equalBytes(piece, bytes.subarray(at, at + piece.byteLength))) return false;
    at += piece.byteLength;
  }
  return at === bytes.byteLength;
}

export function concatBytes(...parts: readonly Uint8Array[]): Uint8Array {
  const whole = new Uint8Array(totalBytes(parts));
  let at = 0;
  for (const part of parts) {
    // Asking a small array for its buffer would move it out of the heap.
    if (part.byteLength < 4096) whole.set(part, at);
    else copyInto(whole, part, at);
    at += part.byteLength;
  }
  return whole;
}

/** Formats a number below 2 ** 32 as eight hex digits. */
export function hex8(number: number): string {
  return number.toString(16).padStart(8, '0');
}

/** Rounds up to a multiple of `multiple`. */
export function alignUp(bytes: number, multiple: number): number {
  return Math.ceil(bytes / multiple) * multiple;
}

export function totalBytes(parts: readonly Uint8Array[]): number {
  let bytes = 0;
  for (const part of parts) bytes += part.byteLength;
  return bytes;
}

/** The smallest key that is greater than every key with this prefix; undefined when there is none (all 0xff). */
export function prefixEnd(prefix: Uint8Array): Uint8Array | undefined {
  for (let at = prefix.byteLength - 1; at >= 0; at--) {
    const byte = prefix[at] as number;
    if (byte < 0xff) {
      const end = shortLivedCopy(prefix.subarray(0, at + 1));
      end[at] = byte + 1;
      return end;
    }
  }
  return undefined;
}

/** The bytes from `from` to `to` of the concatenated `parts`, without copying. */
export function slicePieces(parts: readonly Uint8Array[], from: number, to: number): Uint8Array[] {
  const cut: Uint8Array[] = [];
  let at = 0;
  for (const part of parts) {
    const start = Math.max(from - at, 0);
    const end = Math.min(to - at, part.byteLength);
    if (start < end) cut.push(part.subarray(start, end));
    at += part.byteLength;
  }
  return cut;
}

/** The smallest key that is greater than `key`. */
export function successor(key: Uint8Array): Uint8Array {
  return concatBytes(key, Uint8Array.of(0));
}

/**
 * Works like `target.set(source, at)`. If either side is shared memory, V8 copies word by word or even byte by byte,
 * which takes 3 to 13 times as long as the `memcpy` behind `fill`.
 */
export function copyInto(target: Uint8Array, source: Uint8Array, at = 0): void {
  const isShared = target.buffer instanceof SharedArrayBuffer || source.buffer instanceof SharedArrayBuffer;
  if (isShared && source.byteLength > 0) asBuffer(target).fill(source, at, at + source.byteLength);
  else target.set(source, at);
}

/** Copies the bytes into unshared memory of their own. */
export function copyOf(bytes: Uint8Array): Uint8Array {
  const copy = new Uint8Array(Buffer.allocUnsafeSlow(bytes.byteLength).buffer);
  copyInto(copy, bytes);
  return copy;
}
