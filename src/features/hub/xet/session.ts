/**
 * Keeps what the client of one Xet upload has sent, until its files are assembled. Nothing of it is verified, so it is
 * held in the parts of multipart uploads that are never completed. Any node finds them by their keys:
 *
 *     .hub/incoming/xet/SESSION/xorbs/HASH    part 1 is the xorb, and part 2 says where its chunks begin
 *     .hub/incoming/xet/SESSION/shards/NAME   part 1 is a receipt: the xorbs that a finished shard has announced
 *
 * A retry opens a second upload with the same key. The last part shows which of the two is whole.
 */
import { mapBounded } from '../../../base/async/promises.ts';
import { hex } from '../../../base/bytes.ts';
import { isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { sha256 } from '../../../base/hash/hash.ts';
import type { ByteSource } from '../../../base/streams/byte-source.ts';
import { observed } from '../../../base/streams/byte-stages.ts';
import { MiB } from '../../../base/units.ts';
import { incomingPrefix, type RepositoryPlace } from '../../../contracts/hub/layout.ts';
import type { BodySource, RangeRequest, UploadPath } from '../../../store/object/store.ts';
import { hubError } from '../errors.ts';
import { bodyOf, type HubBucket, readBytes } from '../hub-bucket.ts';
import { streamedBody } from '../incoming.ts';
import { uploadsBelow } from '../listings.ts';
import type { Shard, Term } from './shard.ts';
import { locateChunks, maxIndexBytes, XorbIndexer } from './xorb.ts';

type StoredXorb = { readonly upload: UploadPath; readonly index: Buffer };

/** That is enough for 6 TB. */
const maxUploads = 100_000;
const maxCachedIndexes = 32;
const maxReceiptBytes = 4 * MiB;
/** The client begins a new shard at 64 MiB, of which it sends at least 48. So only its last shard is smaller. */
const fullShardBytes = 47 * MiB;
/** The name of the last shard's receipt begins with this. */
const lastShard = 'shards/last-';

/** An instance serves one request. */
export class XetSession {
  /** The prefix of all keys of the session. */
  readonly prefix: string;
  readonly #bucket: HubBucket;
  readonly #xorbs = new Map<string, StoredXorb>();

  constructor(bucket: HubBucket, repository: RepositoryPlace, id: string) {
    this.prefix = `${incomingPrefix(repository)}xet/${id}/`;
    this.#bucket = bucket;
  }

  /** Resolves when the xorb is durable. Its hash serves only as its name, because the files are verified instead. */
  async storeXorb(hash: string, source: ByteSource, declaredBytes: number | undefined): Promise<void> {
    const { store } = this.#bucket;
    const options = { ...this.#bucket.options, isScratch: true };
    const upload = await this.#create(`xorbs/${hash}`);
    try {
      const indexer = new XorbIndexer();
      const scanned = observed(source, (bytes) => {
        indexer.scan(bytes);
      });
      await store.putPart(upload, 1, streamedBody(scanned, declaredBytes), options);
      await store.putPart(upload, 2, bodyOf(indexer.index()), options);
    } catch (error) {
      // This call must also run if the client has disconnected. If it fails, the upload is removed as a leftover.
      await store.abortUpload(upload).catch(throwIfBug);
      throw error;
    }
  }

  /** Resolves with the number of bytes that the client has sent for the xorb. */
  async storedBytes(hash: string): Promise<number> {
    // The index is no proof of the size, because an S3 client can store any index.
    const { store, options } = this.#bucket;
    const { parts } = await store.listParts((await this.#findXorb(hash)).upload, 0, { ...options, limit: 1 });
    return parts[0]?.number === 1 ? parts[0].bytes : 0;
  }

  /** Returns the chunks of a term as they were sent, with their headers. */
  async readChunks({ xorb, first, end }: Term): Promise<BodySource> {
    const { upload, index } = await this.#findXorb(xorb);
    const range = locateChunks(index, first, end);
    if (range === undefined) throw hubError('BadRequest', `Xorb ${xorb} has no chunks from ${first} to ${end}`);
    return await this.#readPart(upload, 1, { kind: 'from', ...range });
  }

  /**
   * Call this when all files of the shard are stored. It discards the session once no other shard can need it. The
   * client sends its shards in any order, but only after all xorbs. So the session has ended when the last shard is
   * finished, and every xorb was announced by a finished shard.
   */
  async finishShard(shard: Shard): Promise<void> {
    const { store, options } = this.#bucket;
    const isLast = shard.bytes < fullShardBytes && shard.files.length > 0;
    if (await this.#discardIfEnded(shard.xorbs, isLast)) return;
    const receipt = Buffer.from(shard.xorbs.join(''), 'hex');
    const upload = await this.#create((isLast ? lastShard : 'shards/') + hex(sha256(receipt)));
    await orGone(store.putPart(upload, 1, bodyOf(receipt), { ...options, isScratch: true }));
    // Another shard may have finished at the same time, and missed this receipt.
    await this.#discardIfEnded(shard.xorbs, isLast);
  }

  async #discardIfEnded(announced: readonly string[], isLast: boolean): Promise<boolean> {
    const uploads = await this.#list('');
    const below = (start: string) => uploads.filter(({ key }) => key.startsWith(this.prefix + start));
    const needed = new Set(below('xorbs/').map(({ key }) => key.slice(-64)));
    if (needed.size > 0 && !isLast && below(lastShard).length === 0) return false;
    for (const xorb of announced) needed.delete(xorb);
    for (const upload of below('shards/')) {
      const receipt = await this.#readSmallPart(upload, 1, maxReceiptBytes);
      for (let at = 0; receipt && at < receipt.byteLength; at += 32)
        needed.delete(receipt.toString('hex', at, at + 32));
    }
    if (needed.size > 0) return false;
    await this.#abort(uploads);
    return true;
  }

  /** Removes everything that the client has sent. */
  async discard(): Promise<void> {
    await this.#abort(await this.#list(''));
  }

  async #abort(uploads: readonly UploadPath[]): Promise<void> {
    const { store, options } = this.#bucket;
    await mapBounded(uploads, 8, (upload) => orGone(store.abortUpload(upload, options)));
  }

  async #findXorb(hash: string): Promise<StoredXorb> {
    const cached = this.#xorbs.get(hash);
    if (cached !== undefined) return cached;
    for (const upload of await this.#list(`xorbs/${hash}`)) {
      const index = await this.#readSmallPart(upload, 2, maxIndexBytes);
      if (index === undefined || index.byteLength < 8 || index.byteLength % 4 !== 0) continue;
      if (this.#xorbs.size === maxCachedIndexes) this.#xorbs.clear();
      return this.#xorbs.getOrInsertComputed(hash, () => ({ upload, index }));
    }
    throw hubError('BadRequest', `Xorb ${hash} was not sent in this upload, or has expired. Start the upload again`);
  }

  async #create(name: string): Promise<UploadPath> {
    const { store, name: bucket, options } = this.#bucket;
    const key = this.prefix + name;
    return { bucket, key, id: await store.createUpload(bucket, key, { ...options, headers: { metadata: {} } }) };
  }

  async #list(start: string): Promise<UploadPath[]> {
    const found: UploadPath[] = [];
    for await (const { key, id } of uploadsBelow(this.#bucket, this.prefix + start)) {
      if (found.length === maxUploads) throw hubError('TooLarge', 'The upload is too large; split it into several');
      found.push({ bucket: this.#bucket.name, key, id });
    }
    return found;
  }

  async #readPart({ bucket, key, id }: UploadPath, number: number, range?: RangeRequest): Promise<BodySource> {
    const { store, options } = this.#bucket;
    return (await store.get(bucket, key, { ...options, part: { id, number }, range })).buffers;
  }

  async #readSmallPart(upload: UploadPath, number: number, maxBytes: number): Promise<Buffer | undefined> {
    const source = await orGone(this.#readPart(upload, number));
    return source && (await readBytes(source, maxBytes, upload.key));
  }
}

/** Resolves with undefined if the upload has ended, or lacks the part. */
function orGone<T>(work: Promise<T>): Promise<T | undefined> {
  return work.catch((error: unknown) => (isCopysetError(error, 'not_found') ? undefined : Promise.reject(error)));
}
