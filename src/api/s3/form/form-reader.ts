/**
 * Reads the multipart/form-data body of an upload from a browser (RFC 7578). The fields come first and are kept in
 * memory. The file follows, and is parsed only as fast as it is stored.
 */

import type { Readable } from 'node:stream';
import { Busboy } from '@fastify/busboy';
import { Steps } from '../../../base/async/steps.ts';
import { concatBytes, fromUtf8 } from '../../../base/bytes.ts';
import { afterIteration } from '../../../base/clock.ts';
import { type ByteSource, byteSourceOf, type PooledBuffer, unpooled } from '../../../base/streams/byte-source.ts';
import { copiesOf } from '../../../base/streams/byte-stages.ts';
import { KiB } from '../../../base/units.ts';
import { s3Error } from '../errors.ts';

/** A field's name, in lower case, and its value. */
export type Field = readonly [name: string, value: string];

type Part = { readonly name: string; readonly filename: string | undefined; readonly pieces: Uint8Array[] };

/** As in S3, the fields and boundaries before the file have at most this size. */
export const maxFieldBytes = 20 * KiB;
/** The parser works synchronously, so it gets only this much at a time. */
const sliceBytes = 64 * KiB;

export class FormReader {
  readonly #source: AsyncIterator<PooledBuffer>;
  readonly #parser: InstanceType<typeof Busboy>;
  readonly #parts: Part[] = [];
  #file: Part | undefined;
  /** What was received but not parsed yet. */
  #unparsed: Uint8Array = new Uint8Array(0);
  #parsedBytes = 0;
  /** A copy of all that was parsed. It is dropped when the file is read. */
  #beginning: Uint8Array[] | undefined = [];
  #state: 'open' | 'complete' | 'malformed' = 'open';

  constructor(contentType: string, source: ByteSource) {
    this.#source = copiesOf(source);
    try {
      // Fields are taken as files, too. The parser then reports all parts in order, and decodes nothing.
      const limits = { headerSize: maxFieldBytes };
      this.#parser = new Busboy({ headers: { 'content-type': contentType }, isPartAFile: () => true, limits });
    } catch {
      throw malformed('its Content-Type has no boundary');
    }
    const fail = () => {
      this.#state = 'malformed';
    };
    this.#parser.on('file', (name, stream, filename) => this.#addPart(name, stream.on('error', fail), filename));
    this.#parser.on('error', fail).on('finish', () => {
      if (this.#state === 'open') this.#state = 'complete';
    });
  }

  /** Reads up to the beginning of the file. `filename` is empty if the client has sent none. */
  async readFields(): Promise<{ readonly fields: readonly Field[]; readonly filename: string }> {
    while (this.#file === undefined) {
      if (this.#parsedBytes >= maxFieldBytes) throw s3Error('MaxPostPreDataLengthExceededError');
      const hasMore = await this.#parseMore(maxFieldBytes - this.#parsedBytes);
      if (!hasMore && this.#file === undefined) throw s3Error('InvalidArgument', 'POST requires a field named file');
    }
    const before = this.#parts.slice(0, this.#parts.indexOf(this.#file));
    return { fields: before.map(toField), filename: this.#file.filename ?? '' };
  }

  /** Yields the file. It ends only if the whole form is well-formed, and returns the names of the later fields. */
  async *readFile(): AsyncGenerator<Uint8Array, readonly string[]> {
    this.#beginning = undefined;
    const file = this.#file as Part;
    const after = this.#parts.indexOf(file) + 1;
    let hasMore = true;
    for (let bytesAfter = 0; ;) {
      yield* file.pieces.splice(0);
      if (!hasMore) return this.#parts.slice(after).map(({ name }) => name);
      const before = this.#parsedBytes;
      hasMore = await this.#parseMore(sliceBytes);
      if (file.pieces.length === 0) bytesAfter += this.#parsedBytes - before;
      else bytesAfter = 0;
      if (bytesAfter > maxFieldBytes) throw malformed('too much data follows the file');
    }
  }

  /** Returns the whole body as the client has sent it, or undefined if part of the file is gone. */
  original(): ByteSource | undefined {
    return this.#beginning && byteSourceOf(this.#replay([...this.#beginning, this.#unparsed]));
  }

  async *#replay(pieces: readonly Uint8Array[]): AsyncGenerator<PooledBuffer> {
    for (const bytes of pieces) if (bytes.byteLength > 0) yield unpooled(bytes);
    yield* { [Symbol.asyncIterator]: () => this.#source };
  }

  #addPart(name: string | undefined, stream: Readable, filename: string | undefined): void {
    const part: Part = { name: name?.toLowerCase() ?? '', filename, pieces: [] };
    this.#parts.push(part);
    if (part.name === 'file') this.#file ??= part;
    // A piece may be part of the parser's own memory, but the receiver of a buffer must own it.
    stream.on('data', (piece: Buffer) => part.pieces.push(new Uint8Array(piece)));
  }

  /** Parses up to `maxBytes`, and resolves with false at the end of the body. */
  async #parseMore(maxBytes: number): Promise<boolean> {
    while (this.#unparsed.byteLength === 0) {
      const next = await this.#source.next();
      if (next.done === true) return await this.#end();
      this.#unparsed = next.value.bytes;
    }
    const slice = this.#unparsed.subarray(0, maxBytes);
    this.#unparsed = this.#unparsed.subarray(slice.byteLength);
    this.#parsedBytes += slice.byteLength;
    this.#beginning?.push(slice);
    const steps = new Steps();
    if (steps.isPauseDue()) await steps.pause();
    this.#parser.write(slice);
    await parserIsIdle();
    // The caller goes on to hash these bytes.
    if (steps.isPauseDue()) await steps.pause();
    return true;
  }

  async #end(): Promise<false> {
    if (!this.#parser.writableEnded) this.#parser.end();
    await parserIsIdle();
    if (this.#state !== 'complete') throw malformed('it ends before its last boundary');
    return false;
  }
}

/** The parser does no I/O, so it has reported everything by the end of this iteration of the event loop. */
function parserIsIdle(): Promise<void> {
  return new Promise(afterIteration);
}

function toField({ name, pieces }: Part): Field {
  const value = fromUtf8(concatBytes(...pieces));
  if (value === undefined) throw s3Error('InvalidArgument', `The field ${name} is not valid UTF-8`);
  return [name, value];
}

function malformed(why: string) {
  return s3Error('MalformedPOSTRequest', `The body is not well-formed multipart/form-data: ${why}`);
}
