/**
 * Verifies an object's declared hash.
 *
 * The hub takes the metadata `hub-hash` as proof of an object's content. So the store commits no object with that field
 * before it has compared the field with the bytes. See docs/design/models.md.
 */

import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { startHash } from '../../../base/hash/hash.ts';
import { hashMetadata } from '../../../contracts/hub/layout.ts';
import type { Piece } from '../../replica/piece.ts';
import type { ObjectContext } from '../context.ts';
import { piecesOf, type Readable } from '../encryption/read-plain.ts';
import { buffersOf } from '../send/read-pieces.ts';
import type { HashChecking, HashClaim, ObjectHeaders } from '../store.ts';

/** Stored content, with the size of its plaintext. */
type Part = Readable & { readonly bytes: number };

export function declaredHash({ metadata }: Pick<ObjectHeaders, 'metadata'>): string | undefined {
  return metadata[hashMetadata];
}

/**
 * Reads the parts of an object, and rejects with `request.digest_mismatch` unless `declared` is their SHA-256 or the
 * id of their Git blob, in lower case. Any other form of value is refused without reading.
 */
export async function verifyDeclaredHash(
  context: ObjectContext,
  declared: string,
  parts: readonly Part[],
  options: CallOptions & HashChecking,
): Promise<void> {
  if (!/^(?:[0-9a-f]{40}|[0-9a-f]{64})$/.test(declared)) throw wrongHash();
  using _slot = await context.acquireHashSlot?.(options);
  const { signal } = options;
  async function* pieces(): AsyncGenerator<Piece> {
    for (const part of parts) {
      throwIfAborted(signal);
      yield* piecesOf(context, part, { from: 0, to: part.bytes }, { signal, isInternal: true });
    }
  }
  const claim = { hash: declared, bytes: parts.reduce((sum, { bytes }) => sum + bytes, 0) };
  await (options.checkHash?.(pieces(), claim) ?? checkHash(pieces(), claim, { signal, clock: context.clock }));
}

/** The half of `verifyDeclaredHash` that touches the bytes. It can run in any thread. */
export async function checkHash(
  pieces: AsyncIterable<Piece>,
  claim: HashClaim,
  { clock, signal }: CallOptions & { readonly clock?: Clock },
): Promise<void> {
  const hash = claim.hash.length === 40 ? startHash('sha1').update(`blob ${claim.bytes}\0`) : startHash('sha256');
  for await (const buffer of buffersOf(pieces, { clock })) {
    hash.update(buffer.bytes);
    buffer.release();
    throwIfAborted(signal);
  }
  if (hash.digest('hex') !== claim.hash) throw wrongHash();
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
