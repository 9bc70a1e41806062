/**
 * Computes the ETag and the checksums of a body, each algorithm at most once.
 *
 * The ETag is the body's MD5 if the rule requires it, if the body is small, or if the client sent Content-MD5.
 * Otherwise it is 32 hex digits followed by `-1`, which clients interpret as the ETag of a multipart object
 * (docs/design/writes.md). Stored ETags are never recomputed.
 */
import { present } from '../../../base/assert.ts';
import type { Computation } from '../../../base/async/computation.ts';
import { hex, utf8 } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { BodyHasher, sha256 } from '../../../base/hash/hash.ts';
import type { Hasher } from '../../../base/hash/hasher.ts';
import { LaneMd5 } from '../../../base/hash/md5-lanes.ts';
import { combineChecksums, startChecksum } from '../../../contracts/s3/checksum.ts';
import { chunkBytes } from '../../volume/stored-form.ts';
import { opaqueEtag } from '../content/etags.ts';
import type { Body } from '../store.ts';
import type { BodyEnd, FilledBlock, FillRule } from './contract.ts';

/** Bodies up to this size always get an MD5 as their ETag. */
const smallBodyBytes = 64 * 1024;
/** A smaller body arrives so quickly that it would rarely meet another one in the lanes. */
const minLaneBytes = 512 * 1024;
const maxNamesLength = 64 * 1024;

export class BodyDigests {
  readonly #body: Body;
  readonly #rule: FillRule;
  /** A larger body gets an opaque ETag. */
  readonly #maxMd5Bytes: number;
  #md5: BodyHasher | LaneMd5 | undefined;
  #crc64: Hasher | undefined;
  /** The CRC32 of the blocks so far, if the client's checksum can be combined from their tables. */
  #crc32: Uint8Array | undefined;
  /** Computes the client's checksum if none of the above does. */
  #other: Hasher | undefined;
  #bytes = 0;
  /** The names of the blocks. A long list is replaced by its hash. */
  #names = '';

  constructor(body: Body, rule: FillRule) {
    this.#body = body;
    this.#rule = rule;
    this.#maxMd5Bytes = (rule.md5Etags && !rule.hidesMd5) || body.md5 !== undefined ? Infinity : smallBodyBytes;
    const isLarge = (body.declaredBytes ?? Infinity) >= minLaneBytes;
    // Plaintext that is encrypted in place cannot wait for the lanes.
    if (isLarge && this.#needsMd5(Infinity) && rule.stream === undefined) this.#md5 = new LaneMd5();
    else if (this.#needsMd5(body.declaredBytes ?? 0)) this.#md5 = new BodyHasher('md5');
  }

  /** Await this before the first `update`. */
  async start(): Promise<void> {
    const kind = this.#body.checksumKind;
    if (this.#rule.computesCrc64 || kind === 'crc64nvme') this.#crc64 = await startChecksum('crc64nvme');
    if (kind === 'crc32' && this.#rule.stream === undefined) this.#crc32 = new Uint8Array(4);
    else if (kind !== undefined && kind !== 'crc64nvme' && kind !== 'md5') this.#other = await startChecksum(kind);
  }

  /** Unless the body is encrypted, the bytes must stay unchanged until `leaveBlock`. */
  update(plain: Uint8Array): void {
    if (plain.byteLength === 0) return;
    this.#bytes += plain.byteLength;
    if (!this.#needsMd5(this.#bytes)) this.#md5 = undefined;
    this.#md5?.update(plain);
    this.#crc64?.update(plain);
    this.#other?.update(plain);
  }

  /** Returns the work on the block's bytes that `update` has put off, if there may be any. */
  catchUp(): Computation<void> | undefined {
    return this.#md5 instanceof LaneMd5 ? this.#md5.catchUp() : undefined;
  }

  /** Afterwards, nothing reads the block's memory. Call this after a failure, too. */
  leaveBlock(): void {
    if (this.#md5 instanceof LaneMd5) this.#md5.release();
  }

  addBlock(block: FilledBlock): void {
    if (this.#names.length > maxNamesLength) this.#names = hex(sha256(utf8(this.#names)));
    this.#names += block.name;
    this.#crc32 &&= continueCrc32(this.#crc32, block);
  }

  /** Rejects if the body does not match its signature or a digest that the client sent. */
  async finish(): Promise<BodyEnd> {
    const md5 = this.#md5?.finish();
    const crc64 = this.#crc64?.digest();
    const { checksum } = await this.#body.seal(this.#digestForClient(md5, crc64));
    if (this.#body.md5 !== undefined && md5 !== hex(this.#body.md5))
      throw new CopysetError('request.digest_mismatch', 'the body does not match its Content-MD5');
    const showsMd5 = md5 !== undefined && !this.#rule.hidesMd5 && this.#bytes <= this.#maxMd5Bytes;
    const etag = showsMd5 ? md5 : opaqueEtag(this.#names, 1);
    return { etag, checksum, crc64: this.#rule.computesCrc64 ? crc64 : undefined };
  }

  #needsMd5(bytes: number): boolean {
    return bytes <= this.#maxMd5Bytes || this.#body.checksumKind === 'md5';
  }

  #digestForClient(md5: string | undefined, crc64: Uint8Array | undefined): Uint8Array | undefined {
    const kind = this.#body.checksumKind;
    if (kind === 'md5') return Buffer.from(present(md5, 'the MD5'), 'hex');
    return kind === 'crc64nvme' ? crc64 : (this.#crc32 ?? this.#other?.digest());
  }
}

/** A table has its checksums in little endian, and S3 in big endian. */
function continueCrc32(before: Uint8Array, { table, bytes }: FilledBlock): Uint8Array {
  const digests = Buffer.from(table).swap32();
  const parts = [{ digest: before, bytes: 0 }];
  for (let at = 0, left = bytes; left > 0; at += 4, left -= chunkBytes)
    parts.push({ digest: digests.subarray(at, at + 4), bytes: Math.min(left, chunkBytes) });
  return combineChecksums('crc32', parts);
}
