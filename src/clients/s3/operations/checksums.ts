/** Checksums in headers and documents. Source: "Checking object integrity", Amazon S3 User Guide. */
import { startHash } from '../../../base/hash/hash.ts';
import { type ChecksumKind, checksumBytes, checksumKinds } from '../../../contracts/s3/checksum.ts';
import type { HeaderPair } from '../../../contracts/s3/sigv4/sign.ts';
import type { S3Checksum, S3UploadChecksum } from '../client.ts';
import type { ResponseHeaders } from '../wire/response.ts';
import { findText, type XmlNode } from '../wire/xml.ts';

/** Amazon demands this header or a checksum for batch deletes, and for all tags, locks and settings. */
export function md5Pair(body: Uint8Array | readonly Uint8Array[]): HeaderPair {
  const hash = startHash('md5');
  for (const piece of [body].flat()) hash.update(piece);
  return ['content-md5', hash.digest('base64')];
}

export function checksumPairs(checksum: S3Checksum | undefined): HeaderPair[] {
  return checksum === undefined ? [] : [[`x-amz-checksum-${checksum.kind}`, base64Of(checksum)]];
}

/**
 * The checksum headers of a new upload. The type is omitted for composite checksums, because that is the default and
 * the only type that older endpoints support.
 */
export function uploadChecksumPairs(checksum: S3UploadChecksum | undefined): HeaderPair[] {
  if (checksum === undefined) return [];
  const algorithm: HeaderPair = ['x-amz-checksum-algorithm', checksum.kind.toUpperCase()];
  return checksum.isComposite ? [algorithm] : [algorithm, wholeObjectPair];
}

export const wholeObjectPair: HeaderPair = ['x-amz-checksum-type', 'FULL_OBJECT'];

export function checksumElement(checksum: S3Checksum | undefined): string {
  if (checksum === undefined) return '';
  const name = elementName(checksum.kind);
  return `<${name}>${base64Of(checksum)}</${name}>`;
}

export function checksumInHeaders(response: ResponseHeaders): { readonly checksum?: S3Checksum } {
  return findChecksum((kind) => response.header(`x-amz-checksum-${kind}`));
}

export function checksumInElement(node: XmlNode): { readonly checksum?: S3Checksum } {
  return findChecksum((kind) => findText(node, elementName(kind)));
}

/** A composite checksum ends with `-` and the number of parts. */
function findChecksum(textOf: (kind: ChecksumKind) => string | undefined): { readonly checksum?: S3Checksum } {
  for (const kind of checksumKinds) {
    const [base64, parts] = textOf(kind)?.split('-') ?? [];
    if (base64 === undefined) continue;
    const digest = new Uint8Array(Buffer.from(base64, 'base64'));
    if (digest.byteLength === checksumBytes[kind])
      return { checksum: { kind, digest, ...(parts !== undefined && { parts: Number(parts) }) } };
  }
  return {};
}

function elementName(kind: ChecksumKind): string {
  return `Checksum${kind.toUpperCase()}`;
}

function base64Of({ digest }: S3Checksum): string {
  return Buffer.from(digest).toString('base64');
}
