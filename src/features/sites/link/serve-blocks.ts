/** The source's side of the transfer of blocks. It sends only bytes that it has verified. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { concatBytes } from '../../../base/bytes.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import type { BlockStore } from '../../../store/replica/block-store.ts';
import { decodeMessage, type Peer, type PeerMethod } from '../peers.ts';
import { readBlocks, sizeFieldBytes, unavailableSize, type WantedBlock } from './messages.ts';

/** An answer holds about this much memory at a time. */
const pieceBytes = MiB;
/** Small blocks are read in parallel, because a volume may be on another node or in a storage engine. */
const maxBlocksAtOnce = 32;

/**
 * Checks a requested block, and returns the block to send. If the result is undefined, the block counts as unavailable.
 */
type Admit = (block: WantedBlock) => Promise<WantedBlock | undefined>;

/** Without `admitFor`, the caller may read every block. */
export function serveBlocks(
  blocks: BlockStore,
  admitFor?: (peer: Peer, options: CallOptions) => Promise<Admit>,
): PeerMethod {
  return {
    name: readBlocks.name,
    isBulk: true,
    async *answer(peer, bytes, options) {
      const request = decodeMessage(readBlocks.request, bytes, { site: peer.name, method: readBlocks.name });
      const admit = await admitFor?.(peer, options);
      for (const wanted of inGroups(request.blocks)) {
        const group = admit === undefined ? wanted : await Promise.all(wanted.map(admit));
        const beginnings = await Promise.all(group.map((block) => readBeginning(blocks, block, options)));
        yield concatBytes(...beginnings.flat());
        // A block that is larger than one piece is alone in its group. If it was readable, its other pieces follow.
        const [block] = group as [WantedBlock];
        if (beginnings[0]?.length === 1) continue;
        for (let from = pieceEnd(block.from); from < (block.bytes ?? 0); from = pieceEnd(from))
          yield await readPiece(blocks, { ...block, from }, options);
      }
    },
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
  block: WantedBlock | undefined,
  options: CallOptions,
): Promise<Uint8Array[]> {
  const size = Buffer.alloc(sizeFieldBytes);
  size.writeUInt32BE(unavailableSize);
  if (block === undefined) return [size];
  try {
    const piece = await readPiece(blocks, block, options);
    size.writeUInt32BE(block.bytes ?? block.from + piece.byteLength);
    return [size, piece];
  } catch (error) {
    if (!isCopysetError(error, 'block.unavailable')) throw error;
    return [size];
  }
}

/** Replication reads each block once, so it bypasses the cache tiers. */
async function readPiece(blocks: BlockStore, block: WantedBlock, { signal }: CallOptions): Promise<Uint8Array> {
  const { name, classId, bytes, from } = block;
  if (bytes === undefined || bytes === 0)
    return (await blocks.read({ name, classId }, { signal, skipsTiers: true })).subarray(from);
  const range = { from, to: Math.min(bytes, pieceEnd(from)), of: bytes };
  return blocks.read({ name, classId, bytes }, { signal, range, skipsTiers: true });
}

function pieceEnd(from: number): number {
  return (Math.floor(from / pieceBytes) + 1) * pieceBytes;
}
