/**
 * Compares files with objects. The comparison uses only values that the store has verified: an object's checksum, or an
 * ETag that is an MD5. User metadata proves nothing, because clients such as s3fs resend it when they change the
 * content.
 */
import { mapBounded } from '../../base/async/promises.ts';
import { equalBytes } from '../../base/bytes.ts';
import { isCopysetError } from '../../base/errors.ts';
import type { Hasher } from '../../base/hash/hasher.ts';
import { type ChecksumKind, compositeChecksum, startChecksum } from '../../contracts/s3/checksum.ts';
import type { S3Checksum, S3Client, S3ObjectInfo, S3Path, S3VersionOptions } from '../s3/client.ts';
import type { ByteRange } from './transfer.ts';

/** What the content of an object must hash to. */
export type Fingerprint = {
  readonly kind: ChecksumKind;
  readonly digest: Uint8Array;
  /** The parts of a multipart object, if `digest` is the hash of their hashes. */
  readonly parts?: readonly ByteRange[];
};

/** An object and its metadata. `info` must come from a `head` call with `withChecksum`. */
export type StoredObject = { readonly path: S3Path; readonly info: S3ObjectInfo };

export function isMd5(etag: string): boolean {
  return /^[0-9a-f]{32}$/.test(etag);
}

/** With SSE-KMS and DSSE-KMS, the ETags of an object and of its parts look like MD5s, but are none. */
export function hidesMd5(encryption: string | undefined): boolean {
  return encryption?.startsWith('aws:kms') === true;
}

/** Returns the fingerprint of an object, or undefined if the store has no value against which to verify the content. */
export async function fingerprintOf(client: S3Client, { path, info }: StoredObject): Promise<Fingerprint | undefined> {
  const { checksum, etag, encryption } = info;
  const hasMd5 = isMd5(etag) && encryption === undefined;
  // An MD5 is preferred to a CRC, because a CRC can miss changes in a file that contains its own CRC.
  if (hasMd5 && (checksum === undefined || checksum.kind.startsWith('crc')))
    return { kind: 'md5', digest: Buffer.from(etag, 'hex') };
  if (checksum === undefined) return undefined;
  const { kind, digest } = checksum;
  if (checksum.parts === undefined) return { kind, digest };
  const parts = await partsOf(client, path, info);
  return parts && { kind, digest, parts };
}

/** Whether a file of the right size has the content of the object. Returns undefined if that cannot be determined. */
export async function hasSameContent(
  client: S3Client,
  file: () => AsyncIterable<Uint8Array>,
  object: StoredObject,
): Promise<boolean | undefined> {
  const fingerprint = await fingerprintOf(client, object);
  if (fingerprint !== undefined) return fileMatches(file, fingerprint);
  // The ETag of a multipart object is often the MD5 of its parts' MD5s, but not always. A match therefore proves that
  // the content is the same, while a mismatch proves nothing.
  const parts = await partsOf(client, object.path, object.info);
  const digest = Buffer.from(object.info.etag.slice(0, 32), 'hex');
  return (parts !== undefined && (await fileMatches(file, { kind: 'md5', digest, parts }))) || undefined;
}

async function fileMatches(file: () => AsyncIterable<Uint8Array>, fingerprint: Fingerprint): Promise<boolean> {
  const verifier = new Verifier(fingerprint);
  for await (const piece of file()) await verifier.add(piece);
  return verifier.matches();
}

/** Hashes content that arrives in order, and compares it with a fingerprint. */
export class Verifier {
  readonly #fingerprint: Fingerprint;
  readonly #partDigests: Uint8Array[] = [];
  #hasher: Hasher | undefined;
  #bytes = 0;

  constructor(fingerprint: Fingerprint) {
    this.#fingerprint = fingerprint;
  }

  async add(bytes: Uint8Array): Promise<void> {
    const { kind, parts } = this.#fingerprint;
    for (let rest = bytes; rest.byteLength > 0;) {
      const partEnd = parts?.[this.#partDigests.length]?.to ?? Number.POSITIVE_INFINITY;
      const piece = rest.subarray(0, Math.min(rest.byteLength, partEnd - this.#bytes));
      this.#hasher ??= await startChecksum(kind);
      this.#hasher.update(piece);
      this.#bytes += piece.byteLength;
      rest = rest.subarray(piece.byteLength);
      if (this.#bytes === partEnd) this.#partDigests.push(await this.#finish());
    }
  }

  /** Whether the content matches the fingerprint. Call this once, after all content has been added. */
  async matches(): Promise<boolean> {
    const { kind, digest, parts } = this.#fingerprint;
    if (parts === undefined) return equalBytes(await this.#finish(), digest);
    // `add` does not finish an empty last part, so its digest is added here.
    while (this.#partDigests.length < parts.length) this.#partDigests.push(await this.#finish());
    return equalBytes(await compositeChecksum(kind, this.#partDigests), digest);
  }

  async #finish(): Promise<Uint8Array> {
    const hasher = this.#hasher ?? (await startChecksum(this.#fingerprint.kind));
    this.#hasher = undefined;
    return hasher.digest();
  }
}

export async function checksumOf(
  kind: ChecksumKind,
  content: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): Promise<S3Checksum> {
  const hasher = await startChecksum(kind);
  for await (const piece of content) hasher.update(piece);
  return { kind, digest: hasher.digest() };
}

export function isSameChecksum(left: S3Checksum | undefined, right: S3Checksum | undefined): boolean {
  if (left === undefined || right === undefined) return false;
  return left.kind === right.kind && left.parts === right.parts && equalBytes(left.digest, right.digest);
}

export type ObjectPart = ByteRange & { readonly checksum?: S3Checksum | undefined };

const parallelHeads = 8;

/**
 * Returns the parts of a multipart object, whose ETag ends with the number of parts. Returns undefined if the object is
 * not multipart, if the part numbers have gaps, or if the endpoint does not report parts.
 */
export async function partsOf(
  client: S3Client,
  path: S3Path,
  object: Pick<S3ObjectInfo, 'etag' | 'bytes'>,
  options: S3VersionOptions = {},
): Promise<readonly ObjectPart[] | undefined> {
  const count = Number(/^[0-9a-f]{32}-(\d{1,5})$/.exec(object.etag)?.[1] ?? 0);
  if (count === 0 || object.bytes === 0) return undefined;
  const numbers = Array.from({ length: count }, (_, at) => at + 1);
  const headPart = (part: number) =>
    client.head(path, { ...options, part, withChecksum: true }).catch((error: unknown) => {
      if (!isCopysetError(error, 'request.invalid')) throw error; // An invalid request means that the part is missing.
    });
  const parts: ObjectPart[] = [];
  for (const found of await mapBounded(numbers, parallelHeads, headPart)) {
    if (found === undefined) return undefined;
    const from = parts.at(-1)?.to ?? 0;
    parts.push({ from, to: from + found.bytes, checksum: found.checksum });
  }
  return parts.at(-1)?.to === object.bytes ? parts : undefined;
}
