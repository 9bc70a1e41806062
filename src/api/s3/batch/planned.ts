/**
 * A download that an edge has forwarded. The site decides each entry, and sends the archive in frames. Instead of a
 * content that the edge can cache, a frame has its read plan. The edge puts the archive together
 * (docs/design/edges.md).
 */
import { allDone } from '../../../base/async/promises.ts';
import { concatBytes, copyOf, totalBytes } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { PooledBuffer } from '../../../base/streams/byte-source.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { type FramePart, frameCodec, type ReadPlan } from '../../../store/object/read-plan.ts';
import type { ObjectReader } from '../../../store/object/store.ts';
import { sendBuffers } from '../http/send-body.ts';
import type { BodySink } from '../http/transport.ts';
import type { BuffersBody } from '../operation.ts';

/** Marks a reply whose body consists of frames. No object can give its reply this header. */
export const framesHeader = 'x-copyset-frames';
/** Contents up to this size are read into memory, many at a time. Larger ones are read while they are sent. */
export const maxSmallBytes = 256 * KiB;
/** Each frame follows its length. */
const lengthBytes = 4;
const fullFrameBytes = MiB;

type Send = BodySink['send'];

/** Passes the whole content to `send`, or rejects. */
export function readAll(content: BuffersBody, send: Send): Promise<void> | undefined {
  return sendBuffers({ hasBegun: true, send }, content, () => undefined);
}

/** The site's end. */
export class FrameWriter {
  readonly #send: Send;
  readonly #parts: FramePart[] = [];
  #bytes = 0;

  constructor(send: Send) {
    this.#send = send;
  }

  readonly send: Send = (bytes) => {
    this.#parts.push({ bytes: copyOf(bytes) });
    this.#bytes += bytes.byteLength;
    return this.#bytes < fullFrameBytes ? undefined : this.flush();
  };

  addPlan(plan: ReadPlan): void {
    this.#parts.push({ plan });
  }

  /** Ends the frame. The edge fetches the contents of one frame at once. */
  flush(): Promise<void> | undefined {
    this.#bytes = 0;
    const frame = concatBytes(new Uint8Array(lengthBytes), frameCodec.encode({ parts: this.#parts.splice(0) }));
    new DataView(frame.buffer).setUint32(0, frame.byteLength - lengthBytes);
    return this.#send(frame);
  }
}

export type Assembling = {
  readonly send: Send;
  readonly openPlan: (plan: ReadPlan) => Promise<ObjectReader>;
  /** Waits until this many bytes may be kept in memory. */
  readonly hold: (bytes: number) => Promise<Disposable>;
};

/** The edge's end. It rejects if a content cannot be fetched, because the site's index calls that entry a success. */
export async function assemble(body: AsyncIterable<PooledBuffer>, { send, openPlan, hold }: Assembling): Promise<void> {
  const read = async (plan: ReadPlan, to: Send) =>
    await readAll({ bytes: plan.to - plan.from, reader: await openPlan(plan) }, to);
  const collect = async (plan: ReadPlan) => {
    const pieces: Uint8Array[] = [];
    await read(plan, (bytes) => void pieces.push(copyOf(bytes)));
    return pieces;
  };
  const isSmall = ({ from, to }: ReadPlan) => to - from <= maxSmallBytes;
  for await (const parts of framesIn(body)) {
    const sizes = parts.map(
      ({ bytes, plan }) => bytes?.byteLength ?? (plan && isSmall(plan) ? plan.to - plan.from : 0),
    );
    using _held = await hold(sizes.reduce((sum, bytes) => sum + bytes, 0));
    const contents = await allDone(parts.map(async ({ plan }) => (plan && isSmall(plan) ? await collect(plan) : [])));
    const ready: Uint8Array[] = [];
    for (const [at, { bytes, plan }] of parts.entries()) {
      ready.push(...(bytes === undefined ? (contents[at] ?? []) : [bytes]));
      if (plan === undefined || isSmall(plan)) continue;
      await send(concatBytes(...ready.splice(0)));
      await read(plan, send);
    }
    await send(concatBytes(...ready));
  }
}

async function* framesIn(body: AsyncIterable<PooledBuffer>): AsyncGenerator<readonly FramePart[]> {
  let pieces: Uint8Array[] = [];
  let missingBytes = lengthBytes;
  for await (const { bytes, release } of body) {
    pieces.push(copyOf(bytes));
    missingBytes -= bytes.byteLength;
    release();
    while (missingBytes <= 0) {
      const arrived = pieces.length === 1 ? (pieces[0] as Uint8Array) : concatBytes(...pieces);
      const end = lengthBytes + new DataView(arrived.buffer, arrived.byteOffset).getUint32(0);
      const isComplete = end <= arrived.byteLength;
      pieces = [isComplete ? arrived.subarray(end) : arrived];
      missingBytes = (isComplete ? lengthBytes : end) - totalBytes(pieces);
      if (isComplete) yield frameCodec.decode(arrived.subarray(lengthBytes, end)).parts;
    }
  }
  if (totalBytes(pieces) > 0) throw new CopysetError('site.refused', "The edge's upstream has sent half a frame");
}
