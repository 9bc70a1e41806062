/** ETags of objects and parts. */
import type { BlockName } from '../../base/block-name.ts';
import { hex, utf8 } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { BodyHasher, sha256, startHash } from '../../base/hash.ts';

const md5LimitBytes = 64 * 1024;

type EtagRule = {
  readonly md5: Uint8Array | undefined;
  readonly always: boolean;
  /** Size of the body if the client sent it; a body that is too long for an MD5 ETag is not hashed. */
  readonly declaredBytes: number | undefined;
};

/**
 * Computes the ETag while a body is received. MD5 of large bodies takes a whole core, so it is used only where clients
 * may rely on it: for bodies up to 64 KiB, wherever Content-MD5 was sent, and everywhere by the bucket's switch.
 * Elsewhere the ETag is 32 hex digits and `-parts`, which no client takes for an MD5 (docs/decisions/etags.md). Stored
 * ETags are never recomputed.
 */
export class EtagHasher {
  readonly #expected: Uint8Array | undefined;
  readonly #always: boolean;
  #md5: BodyHasher | undefined;
  #bytes = 0;

  constructor({ md5, always, declaredBytes = 0 }: EtagRule) {
    this.#expected = md5;
    this.#always = always || md5 !== undefined;
    if (this.#always || declaredBytes <= md5LimitBytes) this.#md5 = new BodyHasher('md5');
  }

  update(bytes: Uint8Array): void {
    this.#bytes += bytes.byteLength;
    if (!this.#always && this.#bytes > md5LimitBytes) this.#md5 = undefined;
    this.#md5?.update(bytes);
  }

  /** Returns the ETag. Throws if the body does not match the client's MD5. */
  finish(names: readonly BlockName[]): string {
    if (this.#md5 === undefined) return opaqueEtag(names.join(''), 1);
    const digest = this.#md5.finish();
    if (this.#expected !== undefined && digest !== hex(this.#expected)) {
      throw new CopysetError('request.digest_mismatch', 'the body does not match its Content-MD5');
    }
    return digest;
  }
}

/** The ETag of a multipart object: like AWS the MD5 of the parts' MD5s if all parts have one, otherwise opaque. */
export function multipartEtag(partEtags: readonly string[]): string {
  const allMd5 = partEtags.every((etag) => /^[0-9a-f]{32}$/.test(etag));
  if (!allMd5) return opaqueEtag(partEtags.join(','), partEtags.length);
  const hash = startHash('md5');
  for (const etag of partEtags) hash.update(Buffer.from(etag, 'hex'));
  return `${hash.digest('hex')}-${partEtags.length}`;
}

function opaqueEtag(identity: string, parts: number): string {
  return `${hex(sha256(utf8(identity))).slice(0, 32)}-${parts}`;
}
