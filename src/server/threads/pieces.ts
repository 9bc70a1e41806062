/**
 * Shares buffers and file ranges with another thread. The other thread uses them like its own, and notifies this thread
 * when it releases them.
 */
import { assert } from '../../base/assert.ts';
import { freeMemory } from '../../base/block-memory.ts';
import { copyInto } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import type { FileRange, Piece, PooledBuffer } from '../../store/object/store.ts';
import { bytesOf, type Sender, type SerializedPiece, type StreamMessage } from './messages.ts';

/** Pieces up to this size are copied into the message, even if they are in shared memory. */
const maxUnsharedBytes = 16 * 1024;
/** Other pieces are copied into the message up to this size. A TLS connection yields such pieces. */
const valueBytes = 64 * 1024;
/** A received copy of at least this size is freed when it is released, without waiting for the garbage collector. */
const minFreedBytes = 8 * 1024;
const copyBytes = 256 * 1024;
/**
 * Larger pieces are copied into at most this many reusable shared buffers, and otherwise into messages as well. Shared
 * memory cannot be freed explicitly, and the garbage collector lets gigabytes of it pile up.
 */
const maxSharedCopies = 128;

type Share = {
  release(): void;
  /** Called instead of `release` if the memory may still be in use. */
  abandon(): void;
  /** Set if the piece is a file range. */
  readonly fileRange?: FileRange;
};

export class SharedPieces {
  readonly #shares = new Map<number, Share>();
  readonly #free: Uint8Array<SharedArrayBuffer>[] = [];
  #sharedCopies = 0;
  #lastShare = 0;

  get shares(): number {
    return this.#shares.size;
  }

  /**
   * Converts a piece for sending. Takes ownership of the piece and releases it when the other thread no longer needs
   * it.
   */
  *serialize(piece: Piece): Generator<SerializedPiece> {
    if ('span' in piece) {
      const release = () => piece.release();
      yield { kind: 'span', span: piece.span, share: this.#share({ release, abandon: release, fileRange: piece }) };
    } else yield* this.#serializeBuffer(piece);
  }

  /** Returns the rest of a shared file range as buffers; undefined if the range was released. */
  rest(share: number, sent: number): AsyncIterable<PooledBuffer> | undefined {
    return this.#shares.get(share)?.fileRange?.rest(sent);
  }

  release(share: number, isAbandoned = false): void {
    const piece = this.#shares.get(share);
    this.#shares.delete(share);
    if (isAbandoned) piece?.abandon();
    else piece?.release();
  }

  /** Call this when the other thread has ended. */
  releaseAll(): void {
    for (const share of [...this.#shares.keys()]) this.release(share);
  }

  *#serializeBuffer(buffer: PooledBuffer): Generator<SerializedPiece> {
    const { bytes } = buffer;
    if (bytes.byteLength > maxUnsharedBytes && bytes.buffer instanceof SharedArrayBuffer) {
      const release = () => buffer.release();
      const abandon = () => (buffer.abandon === undefined ? buffer.release() : buffer.abandon());
      yield this.#shareMemory(bytes as Uint8Array<SharedArrayBuffer>, { release, abandon });
      return;
    }
    try {
      if (bytes.byteLength <= valueBytes) yield { kind: 'value', bytes: new Uint8Array(bytes) };
      else yield* this.#copies(bytes);
    } finally {
      buffer.release();
    }
  }

  *#copies(bytes: Uint8Array): Generator<SerializedPiece> {
    for (let at = 0; at < bytes.byteLength; at += copyBytes) {
      const part = bytes.subarray(at, at + copyBytes);
      const memory = this.#free.pop() ?? this.#allocateCopy();
      if (memory === undefined) {
        yield { kind: 'value', bytes: new Uint8Array(part) };
        continue;
      }
      copyInto(memory, part);
      const release = () => this.#free.push(memory);
      const abandon = () => {
        this.#sharedCopies -= 1;
      };
      yield this.#shareMemory(memory.subarray(0, part.byteLength), { release, abandon });
    }
  }

  #allocateCopy(): Uint8Array<SharedArrayBuffer> | undefined {
    if (this.#sharedCopies === maxSharedCopies) return undefined;
    this.#sharedCopies += 1;
    return new Uint8Array(new SharedArrayBuffer(copyBytes));
  }

  #shareMemory({ buffer, byteOffset, byteLength }: Uint8Array<SharedArrayBuffer>, share: Share): SerializedPiece {
    return { kind: 'shared', memory: buffer, from: byteOffset, bytes: byteLength, share: this.#share(share) };
  }

  #share(share: Share): number {
    this.#lastShare += 1;
    this.#shares.set(this.#lastShare, share);
    return this.#lastShare;
  }
}

/** Requests the rest of a shared file range as buffers. */
type AskRest = (share: number, sent: number) => AsyncIterable<PooledBuffer>;

export class ReceivedPieces {
  readonly #outbox: Sender<StreamMessage>;
  readonly #askRest: AskRest;

  /** `askRest` is needed only if the other thread sends file ranges. */
  constructor(outbox: Sender<StreamMessage>, askRest: AskRest = rejectRest) {
    this.#outbox = outbox;
    this.#askRest = askRest;
  }

  buffer(serialized: SerializedPiece): PooledBuffer {
    const piece = this.piece(serialized);
    assert(!('span' in piece), 'file ranges are sent only to readers of pieces');
    return piece;
  }

  piece(serialized: SerializedPiece): Piece {
    switch (serialized.kind) {
      case 'value':
        return receivedValue(serialized.bytes);
      case 'shared':
        return this.#memory(serialized);
      case 'span':
        return this.#fileRange(serialized);
    }
  }

  /** Releases a piece that arrived after its reader had stopped. */
  refuse(serialized: SerializedPiece): void {
    if (serialized.kind !== 'value') this.#outbox.add({ kind: 'release', share: serialized.share });
  }

  #memory(serialized: Extract<SerializedPiece, { kind: 'shared' }>): PooledBuffer {
    const { memory, from, share } = serialized;
    const release = this.#once();
    return {
      bytes: new Uint8Array(memory, from, bytesOf(serialized)),
      release: () => release({ kind: 'release', share }),
      abandon: () => release({ kind: 'release', share, isAbandoned: true }),
    };
  }

  #fileRange({ span, share }: Extract<SerializedPiece, { kind: 'span' }>): FileRange {
    const release = this.#once();
    return { span, rest: (sent) => this.#askRest(share, sent), release: () => release({ kind: 'release', share }) };
  }

  #once(): (message: StreamMessage) => void {
    let isReleased = false;
    return (message) => {
      assert(!isReleased, 'a buffer is released only once');
      isReleased = true;
      this.#outbox.add(message);
    };
  }
}

function receivedValue(bytes: Uint8Array): PooledBuffer {
  const keep = () => undefined;
  return { bytes, release: bytes.byteLength < minFreedBytes ? keep : () => freeMemory(bytes.buffer), abandon: keep };
}

function rejectRest(): never {
  throw new CopysetError('bug', 'this thread does not accept file ranges');
}
