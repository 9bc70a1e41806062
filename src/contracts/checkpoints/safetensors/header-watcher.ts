/** Recognizes a safetensors file while it is being received, so that its blocks can end with its tensors. */
import { minCutBytes, type Sections, sectionsOf } from './boundaries.ts';
import { headerBytesOf, maxHeaderBytes, parseHeader, signatureBytes } from './safetensors.ts';

export class HeaderWatcher {
  readonly #largeTensorBytes: number;
  readonly #declaredBytes: number | undefined;
  /** The first bytes of the body. The buffer grows as they arrive, and is undefined once the outcome is known. */
  #buffer: Uint8Array | undefined = new Uint8Array(signatureBytes);
  #filledBytes = 0;
  #wantedBytes = signatureBytes;
  #maxBytes = maxHeaderBytes;

  private constructor(largeTensorBytes: number, declaredBytes: number | undefined) {
    this.#largeTensorBytes = largeTensorBytes;
    this.#declaredBytes = declaredBytes;
  }

  /** Returns undefined if the file is too small to be cut. `declaredBytes` is the size of the whole file. */
  static start(largeTensorBytes: number, declaredBytes: number | undefined): HeaderWatcher | undefined {
    const isSmall = declaredBytes !== undefined && declaredBytes < minCutBytes(largeTensorBytes);
    return isSmall ? undefined : new HeaderWatcher(largeTensorBytes, declaredBytes);
  }

  /** The bytes that are needed for the next decision. Undefined once the outcome is known. */
  get wantedBytes(): number | undefined {
    return this.#buffer && this.#wantedBytes - this.#filledBytes;
  }

  /** Gives up with the next piece if the header is longer than this. */
  limitTo(bytes: number): void {
    this.#maxBytes = bytes;
  }

  /** Call this with every piece of the body, in order. Returns the sections if the piece completes a valid header. */
  watch(piece: Uint8Array): Sections | undefined {
    if (this.#buffer === undefined) return undefined;
    if (this.#wantedBytes > this.#maxBytes) {
      this.#buffer = undefined;
      return undefined;
    }
    const taken = piece.subarray(0, this.#wantedBytes - this.#filledBytes);
    const received = this.#append(this.#buffer, taken);
    if (this.#filledBytes < this.#wantedBytes) return undefined;
    if (this.#wantedBytes === signatureBytes) {
      this.#wantedBytes = headerBytesOf(received) ?? 0;
      if (this.#wantedBytes === 0) this.#buffer = undefined;
      return this.watch(piece.subarray(taken.byteLength));
    }
    this.#buffer = undefined;
    const sections = sectionsOf(parseHeader(received), this.#largeTensorBytes);
    return this.#declaredBytes === undefined || this.#declaredBytes === sections?.at(-1) ? sections : undefined;
  }

  #append(buffer: Uint8Array, bytes: Uint8Array): Uint8Array {
    const filledBytes = this.#filledBytes + bytes.byteLength;
    const grown = filledBytes <= buffer.length ? buffer : new Uint8Array(Math.min(2 * filledBytes, this.#wantedBytes));
    if (grown !== buffer) grown.set(buffer);
    grown.set(bytes, this.#filledBytes);
    this.#buffer = grown;
    this.#filledBytes = filledBytes;
    return grown;
  }
}
