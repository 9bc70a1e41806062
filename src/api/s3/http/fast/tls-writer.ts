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

  async send(head: string, { fd, position, bytes }: FileSpan, awaitWrite: AwaitWrite): Promise<number> {
    if (head !== '') await awaitWrite(this.#writer.write(head, nothing), head.length);
    const slice = slices.take();
    let done = 0;
    while (done < bytes) {
      const read = this.#libc.readNow(fd, position + done, slice.room.subarray(0, bytes - done));
      if (read <= 0) break;
      await awaitWrite(this.#writer.write('', slice.room.subarray(0, read)), read);
      done += read;
    }
    // After a failed write the slice is left to the garbage collector, because the socket may still use it.
    slice.drop();
    return done;
  }
}
