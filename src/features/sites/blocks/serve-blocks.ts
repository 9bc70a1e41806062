/** The source's side of the transfer of blocks. It sends only bytes that it has verified. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { concatBytes, copyOf } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { give, giveAtEnd, moveOut } from '../../../base/memory/block-memory.ts';
import { MiB } from '../../../base/units.ts';
import { isCodedClass } from '../../../contracts/storage/erasure-code.ts';
import type { BlockStore } from '../../../store/replica/block-store.ts';
import { readResident } from '../../../store/replica/read-resident.ts';
import { blockChunkBytes } from '../../../store/rpc/rpc.ts';
import { type BlockMethod, decodeMessage, type Peer } from '../peers.ts';
import { type BaseRange, readBlocks, type WantedBlock } from '../protocol/messages.ts';
import {
  differenceSize,
  encodeAnswer,
  maxAnswerBytes,
  maxBundle,
  maxContentBytes,
  maxManifestBytes,
  type Piece,
  unavailableSize,
} from './answer.ts';
import { type Base, isValidBase } from './differences/base.ts';
import { unitBytes } from './differences/codec.ts';
import type { DifferenceSender, UnitEncoder } from './differences/sender.ts';

/** Small blocks are read in parallel, because a volume may be on another node or in a storage engine. */
const maxBlocksAtOnce = 32;
/** Limits the whole blocks that are in memory for a check. A larger block is checked alone. */
const maxCheckedBytes = 16 * MiB;
const unavailable: Piece = { size: unavailableSize, body: new Uint8Array(0) };

/**
 * Checks a requested block, and returns the block to send. If the result is undefined, the block counts as unavailable.
 */
type Admit = (block: WantedBlock) => Promise<WantedBlock | undefined>;

/** A block that the caller may have. Without an encoder, it is sent plain. */
type Outgoing = WantedBlock & { readonly maxBytes: number; readonly encode: UnitEncoder | undefined };

type AdmittedRange = BaseRange & { readonly classId: number };

/**
 * Without `admitFor`, the caller is a site. It may read every block, and reads each only once, whereas many edges ask
 * for the same blocks.
 */
export function serveBlocks(
  blocks: BlockStore,
  differences: DifferenceSender,
  admitFor?: (peer: Peer, options: CallOptions) => Promise<Admit>,
): BlockMethod {
  const checks = new Semaphore('checks of suspect blocks', maxCheckedBytes, 0);
  const source = { blocks, checks, isOnce: admitFor === undefined };
  return {
    name: readBlocks.name,
    async answer(peer, message, { signal, reserve, afterResponse, limitBytesPerSecond = Infinity }) {
      const options = { signal };
      const wanted = decodeRequest(peer, message);
      const admit: Admit = (await admitFor?.(peer, options)) ?? (async (block) => block);
      const prepare = async (each: WantedBlock): Promise<Outgoing | undefined> => {
        const block = await admit(each);
        if (block === undefined) return undefined;
        const base = differences.mode === 'off' ? undefined : await admitBase(blocks, block, admit);
        // The caller may not know the limit yet.
        const maxBytes = Math.min(block.maxBytes || Infinity, Math.ceil(limitBytesPerSecond));
        return { ...block, maxBytes, encode: base && differences.encoderFor(base, options) };
      };
      const outgoing = await mapBounded(wanted, maxBlocksAtOnce, prepare);
      const admitted = outgoing.filter((block) => block !== undefined);
      const ranges = admitted.filter((block) => maxContentBytes(block) !== block.bytes).length;
      // A range is read in whole chunks, so it needs memory beyond both its ends.
      await reserve(maxAnswerBytes(admitted) + 2 * blockChunkBytes * Math.min(ranges, maxBlocksAtOnce));
      const isBundle = wanted.length > 1;
      const pieces = await mapBounded(outgoing, maxBlocksAtOnce, async (block) => {
        const piece = block === undefined ? unavailable : await readPiece(source, block, options);
        if (isBundle) return { ...piece, body: moveOut(piece.body) };
        afterResponse(() => give(piece.body));
        return piece;
      });
      const answer = encodeAnswer({ limitBytesPerSecond, differences: differences.mode }, pieces);
      return isBundle ? [concatBytes(...answer)] : [concatBytes(...answer.slice(0, -1)), ...answer.slice(-1)];
    },
  };
}

function decodeRequest({ name: site }: Peer, message: Uint8Array): readonly WantedBlock[] {
  const { blocks } = decodeMessage(readBlocks.request, message, { site, method: readBlocks.name });
  const bytes = blocks.reduce((sum, block) => sum + maxContentBytes(block), 0);
  if (blocks.length > maxBundle.blocks || (blocks.length > 1 && bytes > maxBundle.bytes))
    throw new CopysetError('request.too_large', `a request for ${blocks.length} blocks has ${bytes} bytes`);
  return blocks;
}

/**
 * Returns the base that the caller has named, or undefined if the block must be sent plain. A difference reveals its
 * base, so each range is checked like a requested block.
 */
async function admitBase(
  blocks: BlockStore,
  block: WantedBlock,
  admit: Admit,
): Promise<Base<AdmittedRange> | undefined> {
  const { base = [], bytes = 0 } = block;
  if (!isValidBase(base, bytes) || block.from % unitBytes !== 0 || block.from >= bytes) return undefined;
  const ranges: AdmittedRange[] = [];
  for (const range of base) {
    if (range.of?.bucket !== block.of?.bucket) return undefined;
    const admitted = await admit({ ...range, classId: block.classId });
    if (admitted === undefined) return undefined;
    ranges.push({ ...range, classId: admitted.classId });
  }
  return { ranges, read: (range, options) => readBaseRange(blocks, range, options) };
}

function readBaseRange(blocks: BlockStore, { name, classId, bytes, from, to }: AdmittedRange, { signal }: CallOptions) {
  const range = { from, to, of: bytes };
  return blocks.read({ name, classId, bytes }, { signal, range, skipsTiers: true, mayBeGone: true });
}

/** The body may be in block memory. Replication reads each block once, so it bypasses the cache tiers. */
async function readPiece(
  { blocks, checks, isOnce }: { readonly blocks: BlockStore; readonly checks: Semaphore; readonly isOnce: boolean },
  block: Outgoing,
  { signal }: CallOptions,
): Promise<Piece> {
  const { name, classId, bytes = 0, from, maxBytes, encode } = block;
  const reading = { signal, skipsTiers: true };
  try {
    if (bytes === 0) {
      const whole = await blocks.read({ name, classId }, reading);
      using _ = giveAtEnd([whole]);
      const body = copyOf(whole.subarray(from, Math.min(maxManifestBytes, from + maxBytes)));
      return { size: whole.byteLength, body };
    }
    if (from >= bytes) return { size: bytes, body: unavailable.body };
    if (encode !== undefined) return { size: differenceSize, body: await readUnits(blocks, block, encode, reading) };
    const range = { from, to: Math.min(bytes, from + maxBytes), of: bytes };
    const resident = range.to - range.from === bytes ? readResident(blocks, { name, classId, bytes }) : undefined;
    if (resident !== undefined) return { size: bytes, body: resident };
    // Only a read without a range finds a wrong fragment, leaves it out, and queues it for repair. Without memory, that
    // is left to the caller's next attempt.
    const isChecked = block.isSuspect === true && isCodedClass(classId);
    using check = isChecked ? checks.tryAcquire(Math.min(bytes, maxCheckedBytes)) : undefined;
    const content = await blocks.read({ name, classId, bytes }, check ? reading : { ...reading, range, isOnce });
    if (check === undefined) return { size: bytes, body: content };
    using _ = giveAtEnd([content]);
    return { size: bytes, body: copyOf(content.subarray(range.from, range.to)) };
  } catch (error) {
    if (isCopysetError(error, 'block.unavailable')) return unavailable;
    throw error;
  }
}

/** Encodes at least one unit, and goes on while another one like the last would fit into `maxBytes`. */
async function readUnits(blocks: BlockStore, block: Outgoing, encode: UnitEncoder, { signal }: CallOptions) {
  const { name, classId, bytes = 0 } = block;
  const units: Uint8Array[] = [];
  let leftBytes = block.maxBytes;
  for (let { from } = block; from < bytes && (units.at(-1)?.byteLength ?? 0) <= leftBytes; from += unitBytes) {
    const range = { from, to: Math.min(bytes, from + unitBytes), of: bytes };
    const content = await blocks.read({ name, classId, bytes }, { signal, range, skipsTiers: true });
    using _ = giveAtEnd([content]);
    const unit = await encode(content, range);
    units.push(unit);
    leftBytes -= unit.byteLength;
  }
  return concatBytes(...units);
}
