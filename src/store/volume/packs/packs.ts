/**
 * Reads and writes packs: files with many blocks. A pack has the format of a segment of a file volume, followed by its
 * sidecar, so that opening the volume reads only the end of each pack. A pack is written once and never changes.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { asBuffer, hex8 } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { isCopysetError } from '../../../base/errors.ts';
import type { VolumeIdentity } from '../identity.ts';
import {
  decodeSidecar,
  encodeFrameHeader,
  encodeSegmentHeader,
  encodeSidecarHeader,
  type Frame,
  frameBytesOf,
  frameHeaderBytes,
  RecordList,
  recordBytes,
  segmentHeaderBytes,
  segmentSeed,
  sidecarHeaderBytes,
} from '../segment/format.ts';
import { visiting } from '../segment/index-steps.ts';
import type { LedgerLoader, LoadedSegment, SegmentAccount } from '../segment/ledger.ts';
import { scanSegment } from '../segment/scan.ts';
import type { PackFiles } from './pack-files.ts';

/** A frame without its position. */
export type NewFrame = Omit<Frame, 'segment' | 'position'>;

/**
 * Yields each frame's stored block, in order, and an empty list for a tombstone. It is called for each write attempt.
 */
export type StoredForms = () => Iterable<readonly Uint8Array[]> | AsyncIterable<readonly Uint8Array[]>;

type LoadedPack = LoadedSegment & { readonly damaged: readonly Frame[] };

export type PacksDependencies = {
  readonly files: PackFiles;
  readonly identity: VolumeIdentity;
  readonly clock: Clock;
};

const readsAtOnce = 32;
const joinedBytes = 64 * 1024;

export class Packs {
  readonly #deps: PacksDependencies;
  readonly #frames = new Map<number, number>();
  #nextSegment = 1;

  constructor(deps: PacksDependencies) {
    this.#deps = deps;
  }

  /** Finds the packs and adds them to `loader`. Returns the damaged frames that it has come across. */
  async load(loader: LedgerLoader, options: CallOptions = {}): Promise<Frame[]> {
    const packs: { readonly name: PackName; readonly bytes: number }[] = [];
    const parsing = visiting(await this.#deps.files.list(options), ({ name: text, bytes }) => {
      const name = parsePackName(text);
      if (name === undefined) return;
      packs.push({ name, bytes });
      this.#frames.set(name.segment, name.frames);
      this.#nextSegment = Math.max(this.#nextSegment, name.segment + 1);
    });
    await loader.run(parsing);
    const load = async ({ name: { segment, frames }, bytes }: (typeof packs)[number]) => {
      const sidecarBytes = sidecarBytesIn({ segment, frames });
      const account = { segment, bytes: bytes - sidecarBytes, sidecarBytes, sealed: true };
      const records = await this.records(account, options);
      return records === undefined ? this.#scan(segment, bytes, options) : { account, records, damaged: [] };
    };
    const damaged = await mapBounded(packs, readsAtOnce, async (pack) => {
      const loaded = await load(pack).catch(unlessRemoved);
      if (loaded !== undefined) await loader.add(loaded);
      return loaded?.damaged ?? [];
    });
    return damaged.flat();
  }

  /** Finds the frames of a pack whose index is damaged. A file without any frame is neither used nor deleted. */
  async #scan(segment: number, bytes: number, options: CallOptions): Promise<LoadedPack | undefined> {
    const { incarnation, volumeId } = this.#deps.identity;
    const read = async (into: Uint8Array, from: number) => {
      into.set(await this.read(segment, { from, to: from + into.byteLength }, options));
      return into.byteLength;
    };
    const known = { records: Buffer.alloc(0), end: segmentHeaderBytes };
    const target = { segment, seed: segmentSeed(incarnation, segment), volumeId, segmentBytes: bytes, known };
    const { records, damaged, end } = await scanSegment({ read }, target);
    if (end === segmentHeaderBytes) return undefined;
    return { account: { segment, bytes, sidecarBytes: 0, sealed: true }, records: records.bytes, damaged };
  }

  /** Writes a pack and returns its frames when it is durable. */
  async write(entries: readonly NewFrame[], stored: StoredForms, options: CallOptions = {}): Promise<Frame[]> {
    const { files } = this.#deps;
    const segment = this.#nextSegment++;
    const frames = placeFrames(entries, segment);
    const pack = { segment, frames: frames.length };
    const name = packName(pack);
    const body = {
      bytes: segmentBytesOf(frames) + sidecarBytesIn(pack),
      open: () => joinSmall(this.#encode(frames, stored)),
    };
    await files.write(name, body, { ...options, isDelete: frames.every(({ kind }) => kind === 'tombstone') });
    this.#frames.set(segment, frames.length);
    return frames;
  }

  async read(
    segment: number,
    { from, to }: { readonly from: number; readonly to: number },
    options?: Parameters<PackFiles['read']>[2],
  ): Promise<Uint8Array> {
    return this.#deps.files.read(this.#nameOf(segment), { from, to }, options);
  }

  /** The records of all frames in the pack, or undefined if its index is damaged. */
  async records(
    { segment, bytes, sidecarBytes }: Pick<SegmentAccount, 'segment' | 'bytes' | 'sidecarBytes'>,
    options: CallOptions = {},
  ): Promise<Buffer | undefined> {
    if (bytes < 0 || sidecarBytes === 0) return undefined;
    const found = await this.read(segment, { from: bytes, to: bytes + sidecarBytes }, options);
    const sidecar = decodeSidecar(found, segment, this.#deps.identity);
    return sidecar?.segmentBytes === bytes ? asBuffer(sidecar.records) : undefined;
  }

  /** Deletes a pack. A missing pack is not an error. */
  async remove(segment: number, options: CallOptions = {}): Promise<void> {
    await this.#deps.files.remove(this.#nameOf(segment), options);
    this.#frames.delete(segment);
  }

  /** The path of a pack in the storage engine. */
  pathOf(segment: number): string {
    return this.#deps.files.pathOf(this.#nameOf(segment));
  }

  #nameOf(segment: number): string {
    return packName({ segment, frames: this.#frames.get(segment) ?? 0 });
  }

  async *#encode(frames: readonly Frame[], stored: StoredForms): AsyncGenerator<Uint8Array> {
    const { identity, clock } = this.#deps;
    const segment = frames[0]?.segment ?? 0;
    const seed = segmentSeed(identity.incarnation, segment);
    yield encodeSegmentHeader({ ...identity, segment, createdAtMs: Math.floor(clock.wallMs()) });
    const records = new RecordList();
    let at = 0;
    for await (const pieces of stored()) {
      const frame = frames[at++] as Frame;
      records.add(frame);
      yield encodeFrameHeader(frame, seed);
      yield* pieces;
      yield new Uint8Array(frameBytesOf(frame) - frameHeaderBytes - frame.storedBytes);
    }
    const sidecar = { segment, segmentBytes: segmentBytesOf(frames), records: records.bytes };
    yield encodeSidecarHeader(sidecar, identity);
    yield sidecar.records;
  }
}

/** Ignores a pack that a previous owner merged and removed after it was listed. Its blocks are in a newer pack. */
function unlessRemoved(error: unknown): undefined {
  if (!isCopysetError(error, 'not_found')) throw error;
}

/** Concatenates small pieces, because sending thousands of them separately takes longer than copying them. */
async function* joinSmall(pieces: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let small: Uint8Array[] = [];
  let bytes = 0;
  for await (const piece of pieces) {
    const isLarge = piece.byteLength >= joinedBytes;
    if (small.length > 0 && (isLarge || bytes >= joinedBytes)) {
      yield Buffer.concat(small);
      small = [];
      bytes = 0;
    }
    if (isLarge) {
      yield piece;
      continue;
    }
    small.push(piece);
    bytes += piece.byteLength;
  }
  if (small.length > 0) yield Buffer.concat(small);
}

function placeFrames(entries: readonly NewFrame[], segment: number): Frame[] {
  let position = segmentHeaderBytes;
  return entries.map((entry) => {
    const frame = { ...entry, segment, position };
    position += frameBytesOf(frame);
    return frame;
  });
}

function segmentBytesOf(frames: readonly Frame[]): number {
  return frames.reduce((sum, frame) => sum + frameBytesOf(frame), segmentHeaderBytes);
}

/** What the file name of a pack encodes: its segment number and its number of frames. */
type PackName = { readonly segment: number; readonly frames: number };

function packName({ segment, frames }: PackName): string {
  return `${hex8(segment)}-${frames}`;
}

/** Parses the file name of a pack. Returns undefined for any other name. */
function parsePackName(name: string): PackName | undefined {
  const [, segment, frames] = /^([0-9a-f]{8})-([1-9]\d{0,9})$/.exec(name) ?? [];
  if (segment === undefined) return undefined;
  return { segment: Number.parseInt(segment, 16), frames: Number(frames) };
}

export function sidecarBytesIn({ frames }: PackName): number {
  return sidecarHeaderBytes + frames * recordBytes;
}
