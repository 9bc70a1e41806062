/** Checks the bytes of a file against the hash that its commit names. */
import { CopysetError } from '../../base/errors.ts';
import { startHash } from '../../base/hash/hash.ts';
import { type HubFile, hashOf } from '../../contracts/hub/documents.ts';

/**
 * Passes on all `chunks` of a file, but holds back the last one until the hash matches. So a consumer never gets the
 * whole of a wrong file. It throws `request.digest_mismatch` instead. The chunks must not be reused by their source.
 */
export async function* verified(file: HubFile, chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const hash = file.sha256 === undefined ? startHash('sha1').update(`blob ${file.size}\0`) : startHash('sha256');
  let last: Uint8Array | undefined;
  let bytes = 0;
  for await (const chunk of chunks) {
    if (chunk.byteLength === 0) continue;
    hash.update(chunk);
    bytes += chunk.byteLength;
    if (bytes < file.size) yield chunk;
    else last = chunk;
  }
  const actual = hash.digest('hex');
  if (actual !== hashOf(file) || bytes !== file.size) {
    const expected = `${file.size} bytes with the hash ${hashOf(file)}`;
    const problem = `The hub has sent ${bytes} bytes with the hash ${actual} for ${file.path}, but lists ${expected}`;
    throw new CopysetError('request.digest_mismatch', problem);
  }
  if (last !== undefined) yield last;
}
