/**
 * Finds the frames of a segment or pack without its index. A scan finds all complete frames, even behind damage,
 * because it tries every aligned position in a damaged area.
 */

import { alignUp } from '../../../base/bytes.ts';
import { decodeAddress } from '../../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { DiskFile } from '../../disk/disk.ts';
import { findDamage } from '../stored-form.ts';
import {
  alignBytes,
  decodeFrameHeader,
  type Frame,
  frameBytesOf,
  frameHeaderBytes,
  frameMagic,
  RecordList,
} from './format.ts';
import { awaitIndexStep, recordsPerCheck } from './index-steps.ts';

type ScannedFile = Pick<DiskFile, 'read'>;

export type ScanTarget = {
  readonly segment: number;
  readonly seed: number;
  readonly volumeId: VolumeId;
  /** Size of the file. */
  readonly segmentBytes: number;
  /** No write before this offset was interrupted. By default, that holds for the whole file. */
  readonly syncedBytes?: number;
  /** The records that are already known, and the offset at which their frames end. */
  readonly known: { readonly records: Buffer; readonly end: number };
};

export type Scan = {
  /** The known records, followed by the records that the scan found. */
  readonly records: RecordList;
  /** End of the last complete frame. In the newest segment, what follows is an incomplete write. */
  readonly end: number;
  /** The frames that were damaged after they had been synced. They are in `records`, because of their intact chunks. */
  readonly damaged: readonly Frame[];
  /** The frames whose write may have been interrupted. They are not in `records`. */
  readonly torn: readonly Frame[];
};

export async function scanSegment(file: ScannedFile, target: ScanTarget): Promise<Scan> {
  const window = new Window(file, target.segmentBytes);
  const records = new RecordList(target.known.records);
  const { syncedBytes = target.segmentBytes } = target;
  const [damaged, torn]: [Frame[], Frame[]] = [[], []];
  let { end } = target.known;
  let headers = 0;
  for (let position = end; position + frameHeaderBytes <= target.segmentBytes;) {
    if (++headers % recordsPerCheck === 0) await awaitIndexStep();
    const header = window.loaded(position, frameHeaderBytes) ?? (await window.load(position, frameHeaderBytes));
    const frame = decodeFrameHeader(header, { ...target, position });
    if (frame === undefined) {
      position = window.nextCandidate(position + alignBytes);
      continue;
    }
    const next = position + frameBytesOf(frame);
    if (next > target.segmentBytes) break;
    const isIntact = await isWhole(frame, window, target.volumeId);
    if (isIntact || next <= syncedBytes) {
      if (!isIntact) damaged.push(frame);
      records.add(frame);
      end = next;
    } else torn.push(frame);
    position = next;
  }
  return { records, end, damaged, torn };
}

async function isWhole(frame: Frame, window: Window, volumeId: VolumeId): Promise<boolean> {
  if (frame.kind === 'tombstone') return true;
  const from = frame.position + frameHeaderBytes;
  const stored = window.loaded(from, frame.storedBytes) ?? (await window.load(from, frame.storedBytes));
  return findDamage(stored, { address: decodeAddress(frame.address), volumeId }) === undefined;
}

const windowBytes = 4 * 1024 * 1024;

/** Buffers a scan, so that it makes a few large reads instead of many small reads. */
class Window {
  readonly #file: ScannedFile;
  readonly #fileBytes: number;
  #bytes: Buffer = Buffer.alloc(0);
  #position = 0;

  constructor(file: ScannedFile, fileBytes: number) {
    this.#file = file;
    this.#fileBytes = fileBytes;
  }

  /** Returns a view that is valid until the next `load`, or undefined if these bytes are not loaded. */
  loaded(position: number, length: number): Buffer | undefined {
    const from = position - this.#position;
    if (from < 0 || from + length > this.#bytes.byteLength) return undefined;
    return this.#bytes.subarray(from, from + length);
  }

  /** The next possible start of a frame in the loaded bytes, or the first position after them. */
  nextCandidate(position: number): number {
    for (let at = position - this.#position; ; at++) {
      at = this.#bytes.indexOf(frameMagic, at);
      if (at < 0) break;
      if ((this.#position + at) % alignBytes === 0) return this.#position + at;
    }
    const unseen = this.#position + this.#bytes.byteLength - frameMagic.byteLength + 1;
    return Math.max(position, alignUp(unseen, alignBytes));
  }

  async load(position: number, length: number): Promise<Buffer> {
    const bytes = Buffer.allocUnsafeSlow(Math.min(Math.max(length, windowBytes), this.#fileBytes - position));
    const read = await this.#file.read(bytes, position);
    this.#bytes = bytes.subarray(0, read);
    this.#position = position;
    return this.#bytes.subarray(0, length);
  }
}
