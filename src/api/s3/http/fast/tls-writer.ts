/** Writes responses to a TLS socket. */
import type { Writable } from 'node:stream';
import type { FileSpan, Libc } from '../../../../base/libc.ts';
import { writeAndWait } from '../write-and-wait.ts';
import { BufferPool } from './buffer-pool.ts';
import { type AwaitWrite, type FileWriter, type ReplyWriter, smallBytes } from './writer.ts';

const nothing = new Uint8Array(0);

/**
 * A large body is written in slices, because Node holds the ciphertext of a whole write in memory. Slices of half this
 * size took a quarter more CPU time.
 */
const tlsSliceBytes = 256 * 1024;

/** All connections of a thread take their slices from this pool, because new memory of that size is expensive. */
const slices = new BufferPool({ bufferBytes: tlsSliceBytes, maxFreeBytes: 16 * tlsSliceBytes });

/**
 * Slices and their ciphertext count against no memory budget, so each thread has at most this many in use. Further
 * downloads are read into ordinary buffers, which are counted and shared fairly.
 */
export const maxSlices = 64;
let slicesInUse = 0;

/** Before each slice is read, this many bytes from its start must be in the page cache. */
const checkedBytes = 2 ** 20;

/** Writes to a TLS socket. Its writes never complete immediately, so it cannot use the shared `WriteBuffer`. */
export class TlsWriter implements ReplyWriter {
  readonly #socket: Writable;

  constructor(socket: Writable) {
    this.#socket = socket;
  }

  write(head: string, body: Uint8Array): Promise<void> {
    if (body.byteLength > smallBytes) return this.#writeSlices(head, body);
    const joined = Buffer.allocUnsafe(head.length + body.byteLength);
    joined.write(head, 0, 'latin1');
    joined.set(body, head.length);
    return writeAndWait(this.#socket, joined);
  }

  async #writeSlices(head: string, body: Uint8Array): Promise<void> {
    if (head !== '') await this.write(head, nothing);
    for (let at = 0; at < body.byteLength; at += tlsSliceBytes)
      await writeAndWait(this.#socket, body.subarray(at, at + tlsSliceBytes));
  }
}

/**
 * The counterpart of `sendfile` for TLS. It copies a file range from the page cache in slices, which are still in the
 * CPU cache when they are encrypted. The ranges were verified just as for `sendfile`.
 */
export class TlsFileWriter implements FileWriter {
  readonly #libc: Libc;
  readonly #writer: TlsWriter;

  constructor(libc: Libc, writer: TlsWriter) {
    this.#libc = libc;
    this.#writer = writer;
  }

  async send(head: string, span: FileSpan, awaitWrite: AwaitWrite): Promise<number> {
    if (head !== '') await awaitWrite(this.#writer.write(head, nothing), head.length);
    if (slicesInUse >= maxSlices || !this.#libc.isResident(span)) return 0;
    slicesInUse += 1;
    try {
      const slice = slices.take();
      const sent = await this.#sendThrough(slice.room, span, awaitWrite);
      // After a failed write the slice is left to the garbage collector, because the socket may still use it.
      slice.drop();
      return sent;
    } finally {
      slicesInUse -= 1;
    }
  }

  async #sendThrough(slice: Uint8Array, { fd, position, bytes }: FileSpan, awaitWrite: AwaitWrite): Promise<number> {
    let done = 0;
    while (done < bytes) {
      // A read near a missing page makes the kernel load that page, and later reads would then send it unverified.
      const ahead = { fd, position: position + done, bytes: Math.min(bytes - done, checkedBytes) };
      if (!this.#libc.isResident(ahead)) break;
      const piece = slice.subarray(0, ahead.bytes);
      if (this.#libc.readNow(fd, ahead.position, piece) !== piece.byteLength) break;
      await awaitWrite(this.#writer.write('', piece), piece.byteLength);
      done += piece.byteLength;
    }
    return done;
  }
}
