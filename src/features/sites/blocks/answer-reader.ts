/** Reads the fields of an answer to `blocks` from pieces that may be cut anywhere. */
import { CopysetError } from '../../../base/errors.ts';
import { sizeFieldBytes } from '../protocol/messages.ts';

/** Every read rejects as the call does, and with `site.refused` if the answer ends too early. */
export class AnswerReader {
  readonly site: string;
  readonly #pieces: AsyncIterator<Uint8Array>;
  readonly #onBytes: (bytes: number) => void;
  #rest: Uint8Array = new Uint8Array(0);

  constructor(site: string, pieces: AsyncIterable<Uint8Array>, onBytes: (bytes: number) => void) {
    this.site = site;
    this.#pieces = pieces[Symbol.asyncIterator]();
    this.#onBytes = onBytes;
  }

  /** Copies the next bytes that arrive to the start of `target`, and returns their number. */
  async readSome(target: Uint8Array): Promise<number> {
    if (!(await this.hasMore())) throw this.malformed('fewer blocks than were requested');
    const taken = this.#rest.subarray(0, target.byteLength);
    target.set(taken);
    this.#rest = this.#rest.subarray(taken.byteLength);
    return taken.byteLength;
  }

  async read(bytes: number): Promise<Buffer> {
    const target = Buffer.allocUnsafe(bytes);
    for (let at = 0; at < bytes; ) at += await this.readSome(target.subarray(at));
    return target;
  }

  async readSize(): Promise<number> {
    return (await this.read(sizeFieldBytes)).readUInt32BE();
  }

  /** Waits for another byte or for the end of the answer. */
  async hasMore(): Promise<boolean> {
    while (this.#rest.byteLength === 0) {
      const next = await this.#pieces.next();
      if (next.done === true) return false;
      this.#rest = next.value;
      this.#onBytes(next.value.byteLength);
    }
    return true;
  }

  malformed(what: string): CopysetError {
    return new CopysetError('site.refused', `Site ${this.site} sent ${what}`);
  }

  /** Cancels the call if it has not ended. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#pieces.return?.();
  }
}
