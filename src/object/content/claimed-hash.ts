/**
 * The hub takes the metadata `hub-hash` as proof of an object's content. So the store commits no object with that field
 * before it has compared the field with the bytes. See docs/decisions/hub.md.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import { startHash } from '../../base/hash.ts';
import { hashMetadata } from '../../hub-format/layout.ts';
import type { ObjectContext } from '../context.ts';
import { type Readable, readPlain } from '../encryption/read-plain.ts';
import type { ObjectHeaders } from '../store.ts';

/** Stored content, with the size of its plaintext. */
type Piece = Readable & { readonly bytes: number };

export function claimedHash({ metadata }: Pick<ObjectHeaders, 'metadata'>): string | undefined {
  return metadata[hashMetadata];
}

/**
 * Reads the pieces of an object, and rejects with `request.digest_mismatch` unless `claimed` is their SHA-256 or the id
 * of their Git blob, in lower case.
 */
export async function verifyClaimedHash(
  context: ObjectContext,
  claimed: string,
  pieces: readonly Piece[],
  options: CallOptions,
): Promise<void> {
  const size = pieces.reduce((sum, { bytes }) => sum + bytes, 0);
  const hash = claimed.length === 40 ? startHash('sha1').update(`blob ${size}\0`) : startHash('sha256');
  for (const piece of pieces) {
    for await (const buffer of readPlain(context, piece, { from: 0, to: piece.bytes }, options)) {
      hash.update(buffer.bytes);
      buffer.release();
    }
  }
  if (hash.digest('hex') === claimed) return;
  const problem = `The metadata ${hashMetadata} is neither the SHA-256 of the object nor the id of its Git blob`;
  throw new CopysetError('request.digest_mismatch', `${problem}. Send the right hash, or leave that metadata out`, {
    details: { what: 'hub' },
  });
}

/** Returns the headers of an object whose content the store cannot read. */
export function withoutClaimedHash(headers: ObjectHeaders): ObjectHeaders {
  const { [hashMetadata]: _, ...metadata } = headers.metadata;
  return { ...headers, metadata };
}
