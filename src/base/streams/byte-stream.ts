/** Writes and reads binary records. A record that is too short or malformed throws `format.damaged`. */
import { CopysetError } from '../errors.ts';

const initialBytes = 256;
const maxUtf8BytesPerUnit = 3;
/** The maximum length of a varint. Each byte holds seven of the 53 bits of a safe integer. */
const maxVarintBytes = 8;

/** Writes a binary record. Records are small and numerous, so they use the shared buffer pool of Node.js. */
export class ByteWriter {
  #bytes: Buffer = Buffer.allocUnsafe(initialBytes);
  #length = 0;

  bytes(value: Uint8Array): this {
    this.#reserve(value.byteLength);
    this.#bytes.set(value, this.#length);
    this.#length += value.byteLength;
    return this;
  }

  byte(value: number): this {
    if (this.#length === this.#bytes.byteLength) this.#reserve(1);
    this.#bytes[this.#length++] = value;
    return this;
  }

  /** Writes a non-negative safe integer as LEB128. Throws `bug` for a number that could not be read again. */
  varint(value: number): this {
    if (!(value >= 0 && value <= Number.MAX_SAFE_INTEGER))
      throw new CopysetError('bug', `the number ${value} cannot be stored in a record`);
    if (this.#length + maxVarintBytes > this.#bytes.byteLength) this.#reserve(maxVarintBytes);
    let rest = value;
    for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) this.#bytes[this.#length++] = (rest % 0x80) | 0x80;
    this.#bytes[this.#length++] = rest;
    return this;
  }

  double(value: number): this {
    this.#reserve(8);
    this.#length = this.#bytes.writeDoubleLE(value, this.#length);
    return this;
  }

  /** Writes the string as UTF-8. */
  text(value: string): this {
    this.#reserve(maxUtf8BytesPerUnit * value.length);
    this.#length += this.#bytes.write(value, this.#length);
    return this;
  }

  hex(digits: string): this {
    this.#reserve(digits.length / 2);
    this.#length += this.#bytes.write(digits, this.#length, 'hex');
    return this;
  }

  /** Writes the length as a varint, followed by the bytes. */
  block(value: Uint8Array): this {
    return this.varint(value.byteLength).bytes(value);
  }

  /** Writes the length of the encoded value as a varint, followed by the encoded value. */
  within<T>(codec: { write(writer: ByteWriter, value: T): void }, value: T): this {
    const lengthAt = this.#length;
    this.byte(0); // one byte is enough for most lengths
    codec.write(this, value);
    const bytes = this.#length - lengthAt - 1;
    if (bytes < 0x80) this.#bytes[lengthAt] = bytes;
    else this.#insertLength(lengthAt, bytes);
    return this;
  }

  /** Returns the bytes written so far. Later writes do not change the returned bytes. */
  finish(): Uint8Array {
    return new Uint8Array(this.#bytes.buffer, this.#bytes.byteOffset, this.#length);
  }

  #insertLength(at: number, bytes: number): void {
    const end = this.#length;
    // Append the varint first to learn its size, and then move it in front of the value.
    this.varint(bytes);
    const length = Buffer.from(this.#bytes.subarray(end, this.#length));
    this.#bytes.copyWithin(at + length.byteLength, at + 1, end);
    this.#bytes.set(length, at);
    this.#length = end + length.byteLength - 1;
  }

  #reserve(more: number): void {
    const needed = this.#length + more;
    if (needed <= this.#bytes.byteLength) return;
    const larger = Buffer.allocUnsafe(Math.max(needed, 2 * this.#bytes.byteLength));
    larger.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = larger;
  }
}

export class ByteReader {
  readonly #bytes: Uint8Array;
  /** The position of the next byte. */
  at = 0;
  readonly end: number;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.end = bytes.byteLength;
  }

  bytes(length: number): Uint8Array {
    const from = this.at;
    const to = from + length;
    if (to > this.end) throw tooShort();
    this.at = to;
    return this.#bytes.subarray(from, to);
  }

  skip(length: number): void {
    if (length > this.end - this.at) throw tooShort();
    this.at += length;
  }

  byte(): number {
    const value = this.#bytes[this.at++];
    if (value === undefined) throw tooShort();
    return value;
  }

  varint(): number {
    let value = 0;
    for (let scale = 1; scale <= Number.MAX_SAFE_INTEGER; scale *= 0x80) {
      const byte = this.#bytes[this.at++];
      if (byte === undefined) throw tooShort();
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return value;
    }
    throw tooLarge();
  }

  /** Reads a length, and then that many bytes. */
  block(): Uint8Array {
    const length = this.varint();
    const from = this.at;
    this.at += length;
    if (this.at > this.end) throw tooShort();
    return this.#bytes.subarray(from, this.at);
  }

  /** The remaining bytes. */
  rest(): Uint8Array {
    return this.bytes(this.end - this.at);
  }
}

function tooShort(): CopysetError {
  return new CopysetError('format.damaged', 'the record is too short');
}

function tooLarge(): CopysetError {
  return new CopysetError('format.damaged', 'a number in a record is too large');
}

/** Decodes a varint that occupies all of `bytes`. */
export function decodeVarint(bytes: Uint8Array): number {
  let value = 0;
  for (let at = bytes.byteLength - 1; at >= 0; at--) value = value * 0x80 + ((bytes[at] as number) & 0x7f);
  if (bytes.byteLength === 0) throw tooShort();
  if (value > Number.MAX_SAFE_INTEGER) throw tooLarge();
  return value;
}
