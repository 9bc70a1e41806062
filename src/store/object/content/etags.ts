/** The ETags that are not the MD5 of a body. */
import { hex, utf8 } from '../../../base/bytes.ts';
import { sha256, startHash } from '../../../base/hash/hash.ts';

/**
 * Returns the ETag of a multipart object. If all parts have an MD5, the ETag is the MD5 of those MD5s, as in AWS.
 * Otherwise it is an opaque value.
 */
export function multipartEtag(partEtags: readonly string[]): string {
  const allMd5 = partEtags.every((etag) => /^[0-9a-f]{32}$/.test(etag));
  if (!allMd5) return opaqueEtag(partEtags.join(','), partEtags.length);
  const hash = startHash('md5').update(Buffer.from(partEtags.join(''), 'hex'));
  return `${hash.digest('hex')}-${partEtags.length}`;
}

/** An ETag that clients do not mistake for the MD5 of the whole content. */
export function opaqueEtag(identity: string, parts: number): string {
  return `${hex(sha256(utf8(identity))).slice(0, 32)}-${parts}`;
}
