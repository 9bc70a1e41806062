/** Serves a GET of an object. */

import type { CallOptions } from '../../base/async/abort.ts';
import type { VersionRecord } from '../catalog/records/version.ts';
import { findMovedVersion } from './content/moved-version.ts';
import { readWhole, readWholeNow } from './content/read-content.ts';
import type { ObjectContext } from './context.ts';
import { piecesOf, type Readable, readableOf, storedRange } from './encryption/read-plain.ts';
import { planOf, type ReadPlan } from './read-plan.ts';
import { buffersOf } from './send/read-pieces.ts';
import type { ObjectInfo, ObjectPath, ObjectReader } from './store.ts';

type ReaderOptions = CallOptions &
  Pick<ObjectReader, 'info' | 'range'> & {
    readonly record: VersionRecord;
    readonly recordKey?: Uint8Array;
    /** The content key. Without it, the reader returns the stored bytes. */
    readonly key?: Uint8Array | undefined;
    /** The range continues a response, so it waits for memory instead of being refused. */
    readonly hasBegun?: boolean;
  };

export class ContentReader implements ObjectReader {
  readonly info: ObjectInfo;
  readonly range: ObjectReader['range'];
  readonly #context: ObjectContext;
  readonly #path: ObjectPath;
  readonly #recordKey: Uint8Array | undefined;
  readonly #key: Uint8Array | undefined;
  readonly #record: VersionRecord;
  readonly #signal: AbortSignal | undefined;
  readonly #hasBegun: boolean;

  constructor(
    context: ObjectContext,
    path: ObjectPath,
    { info, range, record, recordKey, key, signal, hasBegun = false }: ReaderOptions,
  ) {
    this.info = info;
    this.range = range;
    this.#context = context;
    this.#path = path;
    this.#record = record;
    this.#recordKey = recordKey;
    this.#key = key;
    this.#signal = signal;
    this.#hasBegun = hasBegun;
  }

  get buffers(): ObjectReader['buffers'] {
    return buffersOf(this.pieces(), this.#context);
  }

  pieces({ skippedBytes, ...options }: Parameters<ObjectReader['pieces']>[0] = {}): ReturnType<ObjectReader['pieces']> {
    const readable = { content: this.#record, cipher: this.#key && readableOf(this.#record, this.#key).cipher };
    const followsFault = skippedBytes !== undefined;
    if (readable.cipher !== undefined) this.#observeEncrypted(readable);
    else if (!followsFault) this.#observe(false);
    const recover = async (error: unknown) => {
      const reading = { record: readable.content, recordKey: this.#recordKey, signal: this.#signal };
      const moved = await findMovedVersion(this.#context, reading, error);
      readable.content = moved ?? readable.content;
      return moved !== undefined;
    };
    const from = this.range.from + (skippedBytes ?? 0);
    const window = { ...this.#window, from, hasBegun: this.#hasBegun || followsFault };
    // An edge adds the cipher itself, but its reader needs the same memory.
    const isEncrypted = this.#record.encryption !== undefined;
    return piecesOf(this.#context, readable, window, { ...options, isEncrypted, signal: this.#signal, recover });
  }

  whole(): ReturnType<ObjectReader['whole']> {
    if (this.#key !== undefined) return undefined;
    const piece = readWhole(this.#context, this.#record, this.#window, { signal: this.#signal });
    if (piece !== undefined) this.#observe(!(piece instanceof Promise));
    return piece;
  }

  readNow(into: Uint8Array): boolean {
    return this.#key === undefined && readWholeNow(this.#context, this.#record, this.#window, into);
  }

  plan(): ReadPlan | undefined {
    const recordKey = this.#recordKey;
    return (
      recordKey && planOf(this.#path.bucket, { record: this.#record, recordKey, range: this.range, key: this.#key })
    );
  }

  get #window() {
    return { from: this.range.from, to: this.range.to, bucket: this.#path.bucket };
  }

  #observe(isImmediate: boolean): void {
    this.#context.readAhead?.observe(this.#record, this.range, { key: this.#path.key, isImmediate });
  }

  #observeEncrypted(readable: Readable): void {
    const storedEnd = (end: number) => storedRange(readable, { from: 0, to: end }).to;
    const content = { ...this.#record, bytes: storedEnd(this.#record.bytes) };
    // Chunks widen each range, and read-ahead would not recognize ranges that overlap as a sequence.
    const [from, to] = [storedEnd(this.range.from), storedEnd(this.range.to)];
    // The key is left out, because the header of a safetensors file cannot be read from the ciphertext.
    if (from < to) this.#context.readAhead?.observe(content, { from, to }, { key: '' });
  }
}
