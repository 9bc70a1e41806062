/** Reads a large object over several connections. Each piece is retried separately. */
import type { Permit } from '../../../base/async/semaphore.ts';
import { BlockMemory, give } from '../../../base/memory/block-memory.ts';
import type { S3ObjectInfo, S3Path } from '../../../clients/s3/client.ts';
import type { TransferContext } from '../../../clients/transfer/transfer.ts';

const pieceBytes = 8 * 2 ** 20;
/** The kernel needs longer to provide new pages than we need to fill them, so all downloads reuse their buffers. */
const memory = new BlockMemory({ budgetBytes: 65 * pieceBytes });

/** It may use the bytes only until its promise settles. */
export type Write = (bytes: Uint8Array) => Promise<void>;

type Remainder = {
  readonly source: S3Path;
  readonly versionId?: string | undefined;
  readonly info: Pick<S3ObjectInfo, 'bytes' | 'etag'>;
  readonly from: number;
};
type Piece = { readonly bytes: Uint8Array; readonly permit: Permit };

/** Fetches pieces in parallel and writes them in order. Rejects with `precondition_failed` if the object changes. */
export async function readPieces(
  { source, versionId, info, from }: Remainder,
  write: Write,
  { client, pieces }: Pick<TransferContext, 'client' | 'pieces'>,
): Promise<void> {
  const failed = new AbortController();
  const version = versionId === undefined ? {} : { versionId };
  const fetchPiece = async (at: number): Promise<Piece> => {
    const permit = await pieces.acquire(1, failed);
    const range = { from: at, to: Math.min(info.bytes, at + pieceBytes) };
    try {
      const wanted = { ...version, range, ifMatch: info.etag, maxBytes: pieceBytes, memory, signal: failed.signal };
      return { bytes: await client.getBytes(source, wanted), permit };
    } catch (error) {
      permit.release();
      throw error;
    }
  };
  const writePiece = async (piece: Promise<Piece>) => {
    const { bytes, permit } = await piece;
    using _ = permit;
    await write(bytes);
    give(bytes);
  };
  const ahead: Promise<Piece>[] = [];
  try {
    for (let at = from; at < info.bytes; at += pieceBytes) {
      const piece = fetchPiece(at);
      // A failure is reported later, when `writePiece` awaits this piece.
      piece.catch(() => undefined);
      ahead.push(piece);
      if (ahead.length >= pieces.capacity) await writePiece(ahead.shift() as Promise<Piece>);
    }
    while (ahead.length > 0) await writePiece(ahead.shift() as Promise<Piece>);
  } finally {
    failed.abort();
    for (const left of await Promise.allSettled(ahead)) if (left.status === 'fulfilled') left.value.permit.release();
  }
}
