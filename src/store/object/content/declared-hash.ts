/**
 * The hub takes the metadata `hub-hash` as proof of an object's content. So the store commits no object with that field
 * before it has compared the field with the bytes. See docs/decisions/hub.md.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { startHash } from '../../../base/hash.ts';
import { hashMetadata } from '../../../clients/hub/format/layout.ts';
import type { ObjectContext } from '../context.ts';
import { type Readable, readInSteps } from '../encryption/read-plain.ts';
import type { ObjectHeaders } from '../store.ts';

/** Stored content, with the size of its plaintext. */
type Piece = Readable & { readonly bytes: number };

export function declaredHash({ metadata }: Pick<ObjectHeaders, 'metadata'>): string | undefined {
  return metadata[hashMetadata];
}

/**
 * Reads the pieces of an object, and rejects with `request.digest_mismatch` unless `declared` is their SHA-256 or the
 * id of their Git blob, in lower case. Any other form of value is refused without reading.
 */
export async function verifyDeclaredHash(
  context: ObjectContext,
  declared: string,
  pieces: readonly Piece[],
  options: CallOptions,
): Promise<void> {
  if (!/^(?:[0-9a-f]{40}|[0-9a-f]{64})$/.test(declared)) throw wrongHash();
  using _slot = await context.acquireHashSlot?.(options);
  const size = pieces.reduce((sum, { bytes }) => sum + bytes, 0);
  const hash = declared.length === 40 ? startHash('sha1').update(`blob ${size}\0`) : startHash('sha256');
  for (const piece of pieces)
    for await (const slice of readInSteps(context, piece, { from: 0, to: piece.bytes }, options)) hash.update(slice);
  if (hash.digest('hex') !== declared) throw wrongHash();
}

function wrongHash(): CopysetError {
  const problem = `The metadata ${hashMetadata} is neither the SHA-256 of the object nor the id of its Git blob`;
  return new CopysetError('request.digest_mismatch', `${problem}. Send the right hash, or leave that metadata out`, {
    details: { what: 'hub' },
  });
}

/** Returns the headers of an object whose content the store cannot read. */
export function withoutDeclaredHash(headers: ObjectHeaders): ObjectHeaders {
  const { [hashMetadata]: _, ...metadata } = headers.metadata;
  return { ...headers, metadata };
}
