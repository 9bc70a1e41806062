/**
 * Decides what to prefetch, without I/O. A stream is a reader that reads an object version sequentially. Its prefetch
 * window opens after two sequential reads. When half of the window has been read, more data is requested and the window
 * doubles. A random read of an object halves the windows of that object's streams. The number of streams and the number
 * of unread bytes are limited; the stream that has been idle the longest is dropped first.
 *
 * The first read of a safetensors file also triggers a read of its header, which says where the tensors start. The
 * tensors follow each other without gaps, so a client that reads them in file order is an ordinary stream.
 */

export type StreamLimits = {
  readonly minWindowBytes: number;
  readonly maxWindowBytes: number;
  readonly maxStreams: number;
  /** Limit for prefetched bytes that are still unread, over all streams. */
  readonly maxAheadBytes: number;
};

/** A read of the bytes [from, to) of an object version with `of` bytes. */
export type ObjectRead = {
  readonly object: string;
  readonly from: number;
  readonly to: number;
  readonly of: number;
  readonly isSafetensors: boolean;
  /** The data was available without I/O. Such reads continue a stream but never start one. */
  readonly isImmediate?: boolean;
};

export type AheadEffect =
  | {
      readonly kind: 'fetch';
      readonly stream: number;
      readonly object: string;
      readonly from: number;
      readonly to: number;
    }
  /** Asks the caller to read the length of the safetensors header and then call `header`. */
  | { readonly kind: 'read-header'; readonly object: string }
  /** Asks the caller to drop the stream's queued fetches. */
  | { readonly kind: 'cancel'; readonly stream: number };

type Stream = {
  readonly id: number;
  readonly object: string;
  /** The offset at which the last sequential read ended. */
  next: number;
  /** The offset at which the prefetched range ends. It is never less than `next`. */
  aheadTo: number;
  /** The size of the prefetch window. It is 0 until the second sequential read. */
  windowBytes: number;
  /** Reads up to this offset are reads of the file's header, and do not predict later reads. */
  quietTo: number;
};

export class Streams {
  readonly #limits: StreamLimits;
  /** All streams, with the most recently used stream last. */
  readonly #streams = new Map<number, Stream>();
  /** The streams by object and next offset. If two streams are at the same offset, the newer stream is listed. */
  readonly #byPosition = new Map<string, Stream>();
  /** The streams that have a window or unread prefetched data, with the most recently used stream last. */
  readonly #open = new Set<Stream>();
  #lastId = 0;

  constructor(limits: StreamLimits) {
    this.#limits = limits;
  }

  get count(): number {
    return this.#streams.size;
  }

  get aheadBytes(): number {
    let bytes = 0;
    for (const { aheadTo, next } of this.#open) bytes += aheadTo - next;
    return bytes;
  }

  read(read: ObjectRead): AheadEffect[] {
    const stream = this.#find(read);
    if (stream !== undefined) return this.#continue(stream, read);
    return read.isImmediate === true ? [] : this.#begin(read);
  }

  /** Call this when the header was read. The tensors start at `dataFrom`. */
  header(object: string, dataFrom: number): AheadEffect[] {
    const isNew = (stream: Stream) => stream.object === object && stream.windowBytes === 0;
    const stream = [...this.#streams.values()].findLast(isNew);
    if (stream === undefined) return [];
    stream.quietTo = dataFrom;
    if (stream.next >= dataFrom && stream.aheadTo === stream.next) {
      this.#moveTo(stream, dataFrom);
      stream.aheadTo = dataFrom;
    }
    return this.#prefetch(stream, Math.min(dataFrom, stream.next + this.#limits.maxWindowBytes));
  }

  /** Finds the stream that this read continues, either exactly or after skipping some prefetched bytes. */
  #find({ object, from }: ObjectRead): Stream | undefined {
    const next = this.#byPosition.get(positionKey(object, from));
    if (next !== undefined) return next;
    for (const stream of this.#open)
      if (stream.object === object && stream.next < from && from < stream.aheadTo) return stream;
    return undefined;
  }

  #continue(stream: Stream, { from, to, of, isImmediate = false }: ObjectRead): AheadEffect[] {
    const { minWindowBytes, maxWindowBytes } = this.#limits;
    this.#moveTo(stream, to);
    stream.aheadTo = Math.max(stream.aheadTo, to);
    this.#touch(stream);
    if (to >= of) {
      this.#forget(stream);
      return [];
    }
    if (to <= stream.quietTo) return [];
    if (stream.windowBytes === 0) {
      if (isImmediate) return [];
      stream.windowBytes = Math.min(Math.max(2 * (to - from), minWindowBytes), maxWindowBytes);
      this.#open.add(stream);
    }
    return this.#extend(stream, of);
  }

  #extend(stream: Stream, of: number): AheadEffect[] {
    const { maxWindowBytes } = this.#limits;
    const { next, aheadTo, windowBytes } = stream;
    const to = Math.min(next + windowBytes, of);
    if (aheadTo - next > windowBytes / 2 || to <= aheadTo) return [];
    stream.windowBytes = Math.min(2 * windowBytes, maxWindowBytes);
    return this.#prefetch(stream, to);
  }

  /** Requests data up to `wantedTo`. If that exceeds the limit, other streams are ended, least recently used first. */
  #prefetch(stream: Stream, wantedTo: number): AheadEffect[] {
    const effects: AheadEffect[] = [];
    const { maxAheadBytes } = this.#limits;
    for (const other of this.#open) {
      if (this.aheadBytes + wantedTo - stream.aheadTo <= maxAheadBytes) break;
      if (other !== stream && other.aheadTo > other.next) effects.push(...this.#end(other));
    }
    const to = Math.min(wantedTo, stream.aheadTo + maxAheadBytes - this.aheadBytes);
    if (to <= stream.aheadTo) return effects;
    const { id, object, aheadTo: from } = stream;
    stream.aheadTo = to;
    this.#open.add(stream);
    return [...effects, { kind: 'fetch', stream: id, object, from, to }];
  }

  #begin({ object, from, to, of, isSafetensors }: ObjectRead): AheadEffect[] {
    const effects = this.#shrink(object);
    if (to >= of) return effects;
    const stream = { id: ++this.#lastId, object, next: to, aheadTo: to, windowBytes: 0, quietTo: 0 };
    this.#streams.set(stream.id, stream);
    this.#byPosition.set(positionKey(object, to), stream);
    const [idlest] = this.#streams.values();
    if (this.#streams.size > this.#limits.maxStreams && idlest !== undefined) effects.push(...this.#end(idlest));
    if (isSafetensors && from === 0) effects.push({ kind: 'read-header', object });
    return effects;
  }

  #shrink(object: string): AheadEffect[] {
    const effects: AheadEffect[] = [];
    for (const stream of this.#open) {
      if (stream.object !== object || stream.windowBytes === 0) continue;
      stream.windowBytes /= 2;
      if (stream.windowBytes < this.#limits.minWindowBytes) effects.push(...this.#end(stream));
    }
    return effects;
  }

  #end(stream: Stream): AheadEffect[] {
    this.#forget(stream);
    return stream.aheadTo > stream.next ? [{ kind: 'cancel', stream: stream.id }] : [];
  }

  #moveTo(stream: Stream, next: number): void {
    this.#unindex(stream);
    stream.next = next;
    this.#byPosition.set(positionKey(stream.object, next), stream);
  }

  #unindex(stream: Stream): void {
    const key = positionKey(stream.object, stream.next);
    if (this.#byPosition.get(key) === stream) this.#byPosition.delete(key);
  }

  #touch(stream: Stream): void {
    this.#streams.delete(stream.id);
    this.#streams.set(stream.id, stream);
    if (!this.#open.delete(stream)) return;
    if (stream.windowBytes > 0 || stream.aheadTo > stream.next) this.#open.add(stream);
  }

  #forget(stream: Stream): void {
    this.#unindex(stream);
    this.#streams.delete(stream.id);
    this.#open.delete(stream);
  }
}

function positionKey(object: string, next: number): string {
  return `${next}:${object}`;
}
