/** Turns the terms of a shard back into the bytes of its files. */

import { Steps } from '../../../base/async/steps.ts';
import { type PooledBuffer, unpooled } from '../../../base/streams/byte-source.ts';
import { MiB } from '../../../base/units.ts';
import { hubError } from '../errors.ts';
import { ExactReader } from './exact-reader.ts';
import type { XetSession } from './session.ts';
import { type ShardFile, termsOf } from './shard.ts';
import { chunkHeaderBytes, decodeChunk, maxChunkBytes, parseChunkHeader } from './xorb.ts';

const batchBytes = MiB;

/** LZ4 alone expands data 255 times, and a file of zeros repeats one chunk of 128 KiB in each term. */
const maxBytesPer = { xorbByte: 1024, term: MiB };

/**
 * A term of 48 bytes can repeat 64 MiB, so a small shard could keep the server busy for days. Rejects if the files are
 * out of all proportion to what the client has sent, or if one of their xorbs is missing.
 */
export async function checkExpansion(session: XetSession, files: readonly ShardFile[]): Promise<void> {
  const seen = new Set<string>();
  const steps = new Steps();
  let spareBytes = 0;
  for (const file of files) {
    spareBytes += file.termCount * maxBytesPer.term - file.size;
    for (const { xorb } of termsOf(file)) {
      if (steps.isPauseDue()) await steps.pause();
      if (!seen.has(xorb)) spareBytes += maxBytesPer.xorbByte * (await session.storedBytes(xorb));
      seen.add(xorb);
    }
  }
  if (spareBytes >= 0) return;
  const problem = `The files are more than ${maxBytesPer.xorbByte} times as large as the data that was sent`;
  throw hubError('TooLarge', `${problem}. Upload them with HF_HUB_DISABLE_XET=1`);
}

/** Yields exactly `file.size` bytes, or rejects. The caller verifies their hash. */
export async function* assemble(session: XetSession, file: ShardFile): AsyncGenerator<PooledBuffer> {
  const [head, stored] = [Buffer.alloc(chunkHeaderBytes), Buffer.allocUnsafe(maxChunkBytes)];
  const newBatch = () => Buffer.allocUnsafeSlow(Math.min(batchBytes, file.size));
  const steps = new Steps();
  let [batch, filled] = [newBatch(), 0];
  for (const term of termsOf(file)) {
    await using reader = new ExactReader(await session.readChunks(term), `Xorb ${term.xorb}`);
    let leftBytes = term.bytes;
    for (let chunk = term.first; chunk < term.end; chunk++) {
      await reader.fill(head);
      const header = parseChunkHeader(head);
      leftBytes -= header.plainBytes;
      if (leftBytes < 0) break;
      if (filled + header.plainBytes > batch.byteLength) {
        yield unpooled(batch.subarray(0, filled));
        batch = newBatch();
        filled = 0;
      }
      const encoded = stored.subarray(0, header.storedBytes);
      await reader.fill(encoded);
      if (steps.isPauseDue()) await steps.pause();
      decodeChunk(header, encoded, batch.subarray(filled, filled + header.plainBytes));
      filled += header.plainBytes;
    }
    if (leftBytes !== 0) throw hubError('BadRequest', `The shard has a wrong size for chunks of xorb ${term.xorb}`);
  }
  if (filled > 0) yield unpooled(batch.subarray(0, filled));
}
