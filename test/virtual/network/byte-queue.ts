/** Bytes that wait in their order of arrival. */
export class ByteQueue {
  #chunks: Buffer[] = [];
  #length = 0;

  get length(): number {
    return this.#length;
  }

  push(chunk: Buffer): void {
    if (chunk.length > 0) this.#chunks.push(chunk);
    this.#length += chunk.length;
  }

  unshift(chunk: Buffer): void {
    if (chunk.length > 0) this.#chunks.unshift(chunk);
    this.#length += chunk.length;
  }

  /** Removes the first bytes. The result may share its memory with a chunk that was added. */
  take(maxBytes: number): Buffer {
    const taken: Buffer[] = [];
    let left = Math.min(maxBytes, this.#length);
    this.#length -= left;
    while (left > 0) {
      const chunk = this.#chunks.shift() as Buffer;
      if (chunk.length > left) this.#chunks.unshift(chunk.subarray(left));
      taken.push(chunk.length > left ? chunk.subarray(0, left) : chunk);
      left -= chunk.length;
    }
    return taken.length === 1 ? (taken[0] as Buffer) : Buffer.concat(taken);
  }

  clear(): void {
    this.#chunks = [];
    this.#length = 0;
  }
}
