/** What the search for a base needs from a site or an edge, and how two files are laid over each other. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import type { VersionRecord } from '../../../../store/catalog/records/version.ts';
import type { PlacedRef } from '../../../../store/object/content/manifest.ts';
import { type BaseRange, maxBaseRanges, type WantedBlock } from '../../protocol/messages.ts';

/** The bytes [from, to) of a version. */
export type Window = { readonly from: number; readonly to: number };

/** Only `downloadEnd` may use the link. Any method may reject, which means that the data is not here. */
export type Receiver = {
  /** Returns the blocks that overlap the window, in order. */
  blocksIn(version: VersionRecord, window: Window, options: CallOptions): Promise<PlacedRef[]>;
  /** Reads a part of one of the version's blocks. The bytes need not be verified. */
  read(version: VersionRecord, range: BaseRange, options: CallOptions): Promise<Uint8Array | undefined>;
  /** Fetches the last bytes of a block from the sender. */
  downloadEnd(version: VersionRecord, block: PlacedRef, bytes: number, options: CallOptions): Promise<Uint8Array>;
  /** Whether the block is here. A site needs no such check, because it has all blocks of its versions. */
  has?(range: BaseRange, options: CallOptions): Promise<boolean>;
  /** An edge must name the version and the offset of each block. */
  placeOf?(version: VersionRecord, at: number): WantedBlock['of'];
};

export type Pair = { readonly version: VersionRecord; readonly base: VersionRecord };

/**
 * Returns the parts of the base's blocks that correspond to a window of the version. The two files are aligned at their
 * ends, because the parts of a checkpoint that vary in length precede the tensors. The result lacks the front of the
 * window if the base is too short, or has too many blocks there.
 */
export async function alignedRanges(
  receiver: Receiver,
  { version, base }: Pair,
  window: Window,
  options: CallOptions,
): Promise<BaseRange[]> {
  const shift = base.bytes - version.bytes;
  const [from, to] = [Math.max(0, window.from + shift), window.to + shift];
  if (to <= from) return [];
  const blocks = await receiver.blocksIn(base, { from, to }, options);
  return blocks.slice(-maxBaseRanges).map(({ ref: { name, bytes }, at }) => ({
    name,
    bytes,
    from: Math.max(0, from - at),
    to: Math.min(bytes, to - at),
    of: receiver.placeOf?.(base, at),
  }));
}
