/** Stages that can stand between a source of bytes and its consumer. */
import { type CallOptions, raceAbort } from '../async/abort.ts';
import { KiB } from '../units.ts';
import { type ByteSink, type ByteSource, type PooledBuffer, unpooled } from './byte-source.ts';

/**
 * Sees the bytes that the sink has just got. It can return a function, which then runs in the context of the consumer.
 * Until its promise resolves, no more bytes flow and `receive` does not resolve.
 */
type Observer = (bytes: Uint8Array) => (() => Promise<void>) | undefined;

/** Returns the same bytes, and shows them to the observer. An error of the observer rejects `receive`. */
export function observed(source: ByteSource, observe: Observer): ByteSource {
  return new ObservedSource(source, observe);
}

class ObservedSource implements ByteSource, ByteSink {
  readonly #source: ByteSource;
  readonly #observe: Observer;
  #sink: ByteSink | undefined;
  #wait: ReturnType<Observer>;
  #waiting: Promise<void> | undefined;

  constructor(source: ByteSource, observe: Observer) {
    this.#source = source;
    this.#observe = observe;
  }

  get waitsForServer(): boolean | undefined {
    return this.#source.waitsForServer;
  }

  async receive(sink: ByteSink, options?: CallOptions): Promise<'full' | 'ended'> {
    this.#sink = sink;
    for (;;) {
      const result = await this.#source.receive(this, options);
      if (this.#wait === undefined) return result;
      this.#waiting ??= this.#wait();
      await raceAbort(this.#waiting, options?.signal);
      this.#wait = undefined;
      this.#waiting = undefined;
      if (result === 'ended' || sink.wantedBytes === 0) return result;
    }
  }

  get wantedBytes(): number {
    return this.#wait === undefined ? (this.#sink?.wantedBytes ?? 0) : 0;
  }

  write(bytes: Uint8Array): void {
    this.#sink?.write(bytes);
    this.#wait = this.#observe(bytes);
  }

  close(): Promise<void> | void {
    return this.#source.close?.();
  }
}

const maxCopyBytes = 64 * KiB;
/** A buffer takes far more memory than a few bytes. So after this many tiny pieces, further ones are joined. */
const tiny = { bytes: KiB, maxPieces: 64 };

/** Yields copies of the bytes as they arrive, and closes the source. It is for consumers that keep what they get. */
export async function* copiesOf(source: ByteSource): AsyncGenerator<PooledBuffer> {
  const sink = new Copier();
  try {
    for (let hasEnded = false; !hasEnded;) {
      hasEnded = (await source.receive(sink)) === 'ended';
      const bytes = sink.take();
      if (bytes !== undefined) yield unpooled(bytes);
    }
  } finally {
    await source.close?.();
  }
}

class Copier implements ByteSink {
  #copy: Uint8Array | undefined;
  #filledBytes = 0;
  #tinyPieces = 0;

  get wantedBytes(): number {
    return (this.#copy?.byteLength ?? maxCopyBytes) - this.#filledBytes;
  }

  write(bytes: Uint8Array): void {
    const joins = bytes.byteLength < tiny.bytes && ++this.#tinyPieces > tiny.maxPieces;
    this.#copy ??= new Uint8Array(joins ? tiny.bytes : bytes.byteLength);
    this.#copy.set(bytes, this.#filledBytes);
    this.#filledBytes += bytes.byteLength;
  }

  take(): Uint8Array | undefined {
    const bytes = this.#copy?.subarray(0, this.#filledBytes);
    this.#copy = undefined;
    this.#filledBytes = 0;
    return bytes;
  }
}
