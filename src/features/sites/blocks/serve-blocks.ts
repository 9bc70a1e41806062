/** The source's side of the transfer of blocks. It sends only bytes that it has verified. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { give, giveAtEnd, moveOut } from '../../../base/block-memory.ts';
import { BoundedMap } from '../../../base/bounded-map.ts';
import { concatBytes } from '../../../base/bytes.ts';
import { isCodedClass } from '../../../base/erasure-code.ts';
import { isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import type { BlockStore } from '../../../store/replica/block-store.ts';
import { decodeMessage, type Peer, type PeerMethod } from '../peers.ts';
import {
  type BaseRange,
  differenceSize,
  readBlocks,
  sizeField,
  unavailableSize,
  type WantedBlock,
} from '../protocol/messages.ts';
import { type Base, isValidBase } from './differences/base.ts';
import { unitBytes } from './differences/codec.ts';
import type { DifferenceSender, UnitEncoder } from './differences/sender.ts';

/** An answer holds about this much memory at a time. In a difference, each piece becomes one unit. */
const pieceBytes = unitBytes;
/** Small blocks are read in parallel, because a volume may be on another node or in a storage engine. */
const maxBlocksAtOnce = 32;
const maxRememberedBlocks = 4096;
/** Limits the whole blocks that are in memory for a check. A larger block is checked alone. */
const maxCheckedBytes = 16 * MiB;

/**
 * Checks a requested block, and returns the block to send. If the result is undefined, the block counts as unavailable.
 */
type Admit = (block: WantedBlock) => Promise<WantedBlock | undefined>;

/** A block that the caller may have. Without an encoder, it is sent plain. */
type Outgoing = WantedBlock & { readonly encode?: UnitEncoder | undefined };

type AdmittedRange = BaseRange & { readonly classId: number };

/** Without `admitFor`, the caller may read every block. */
export function serveBlocks(
  blocks: BlockStore,
  differences: DifferenceSender,
  admitFor?: (peer: Peer, options: CallOptions) => Promise<Admit>,
): PeerMethod {
  const checkIfRepeated = repeatCheck(blocks);
  return {
    name: readBlocks.name,
    isBulk: true,
    async *answer(peer, bytes, options) {
      const request = decodeMessage(readBlocks.request, bytes, { site: peer.name, method: readBlocks.name });
      const admit: Admit = (await admitFor?.(peer, options)) ?? (async (block) => block);
      const encodes = differences.encodesFor(peer, options.limitBytesPerSecond);
      const prepare = async (wanted: WantedBlock): Promise<Outgoing | undefined> => {
        const block = await admit(wanted);
        if (block === undefined) return undefined;
        if (isCodedClass(block.classId)) await checkIfRepeated(peer, block, options);
        const base = encodes ? await admitBase(blocks, block, admit) : undefined;
        return { ...block, encode: base && differences.encoderFor(base, options) };
      };
      for (const wanted of inGroups(request.blocks)) {
        const group = await Promise.all(wanted.map(prepare));
        const pieces = readGroup(blocks, group, options);
        yield* group.some((block) => block?.encode !== undefined) ? pieces : differences.measure(peer, pieces);
      }
    },
  };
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

async function* readGroup(blocks: BlockStore, group: readonly (Outgoing | undefined)[], options: CallOptions) {
  const beginnings = await Promise.all(group.map((block) => readBeginning(blocks, block, options)));
  yield concatBytes(...beginnings.flat());
  // A block that is larger than one piece is alone in its group. If it was readable, its other pieces follow.
  const [block] = group as [Outgoing];
  if (beginnings[0]?.length === 1) return;
  for (let from = pieceEnd(block.from); from < (block.bytes ?? 0); from = pieceEnd(from))
    yield await readPiece(blocks, { ...block, from }, options);
}

/**
 * A peer rejects a block with a wrong fragment, and asks for it again and again. The returned function therefore reads
 * a block without a range when it is requested a second time, which queues such a fragment for repair.
 */
function repeatCheck(blocks: BlockStore) {
  const requested = new BoundedMap<string, true>(maxRememberedBlocks);
  const memory = new Semaphore('checks of repeated blocks', maxCheckedBytes, 0);
  return async (peer: Peer, { name, classId, bytes }: WantedBlock, { signal }: CallOptions): Promise<void> => {
    const key = `${peer.name} ${name}`;
    if (!requested.has(key)) return void requested.set(key, true);
    // Without memory, the check is left to the peer's next attempt.
    using permit = memory.tryAcquire(Math.min(bytes || pieceBytes, maxCheckedBytes));
    if (permit === undefined) return;
    requested.delete(key);
    // If the block is unreadable, the transfer that follows reports it.
    await blocks.read({ name, classId, bytes }, { signal, skipsTiers: true }).then(give, throwIfBug);
  };
}

/** Groups consecutive blocks that together fit into one piece. */
function* inGroups(wanted: readonly WantedBlock[]): Generator<WantedBlock[]> {
  let group: WantedBlock[] = [];
  let bytes = 0;
  for (const block of wanted) {
    const size = Math.max(1, block.bytes ?? pieceBytes);
    if (group.length > 0 && (group.length === maxBlocksAtOnce || bytes + size > pieceBytes)) {
      yield group;
      group = [];
      bytes = 0;
    }
    group.push(block);
    bytes += size;
  }
  if (group.length > 0) yield group;
}

/** Returns the size field and the first piece. For a block that cannot be read, it returns only the size field. */
async function readBeginning(
  blocks: BlockStore,
  block: Outgoing | undefined,
  options: CallOptions,
): Promise<Uint8Array[]> {
  if (block === undefined) return [sizeField(unavailableSize)];
  try {
    const piece = await readPiece(blocks, block, options);
    const size = block.encode === undefined ? (block.bytes ?? block.from + piece.byteLength) : differenceSize;
    return [sizeField(size), piece];
  } catch (error) {
    if (!isCopysetError(error, 'block.unavailable')) throw error;
    return [sizeField(unavailableSize)];
  }
}

/** Replication reads each block once, so it bypasses the cache tiers. */
async function readPiece(blocks: BlockStore, block: Outgoing, { signal }: CallOptions): Promise<Uint8Array> {
  const { name, classId, bytes, from, encode } = block;
  if (bytes === undefined || bytes === 0)
    return moveOut(await blocks.read({ name, classId }, { signal, skipsTiers: true })).subarray(from);
  const range = { from, to: Math.min(bytes, pieceEnd(from)), of: bytes };
  const piece = await blocks.read({ name, classId, bytes }, { signal, range, skipsTiers: true });
  using _ = giveAtEnd([piece]);
  return encode === undefined ? moveOut(piece) : await encode(piece, range);
}

function pieceEnd(from: number): number {
  return (Math.floor(from / pieceBytes) + 1) * pieceBytes;
}
