/**
 * Finds the versions that a conversion has yet to handle. It stores how far it has scanned, and which versions before
 * that point have not moved. So neither a restart nor a few objects that cannot move cost another scan of the bucket.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { successor } from '../../base/bytes.ts';
import { throwIfBug } from '../../base/errors.ts';
import { isMisplaced } from '../catalog/bucket-classes.ts';
import {
  bytesField,
  defineRecord,
  listField,
  type RecordOf,
  required,
  textField,
  uintField,
} from '../catalog/codec.ts';
import { JobPosition } from '../catalog/positions.ts';
import { type BucketRecord, classOf } from '../catalog/records/bucket.ts';
import { type VersionRecord, versionCodec, versionsIn } from '../catalog/records/version.ts';
import { readRecord, type Stored, scanPages, scanRecords } from '../catalog/stored.ts';
import { type RetriedKv, withRetriedReads } from '../kv/retried-reads.ts';
import type { ObjectContext } from './context.ts';

const fields = {
  /** The position is valid only for this stamp of the move's record, and for this class. */
  stamp: required(1, uintField),
  classId: required(2, uintField),
  from: required(3, bytesField),
  unmoved: required(4, listField(bytesField)),
  leftBytes: required(5, uintField),
  /** A failover may undo moves before the position, so it is valid only in this incarnation of the catalog. */
  incarnation: required(6, textField),
};

type Position = RecordOf<typeof fields>;
const codec = defineRecord('position of a move', 1, fields);
const placeDecoder = versionCodec.only('classId', 'isCold', 'bytes', 'isDeleteMarker');
/** The stored position does not advance while more versions than this have not moved. */
const maxUnmoved = 200;

export class MisplacedVersions {
  readonly #kv: RetriedKv;
  readonly #bucket: BucketRecord;
  readonly #stamp: number;
  readonly #call: CallOptions;
  readonly #stored: JobPosition<Position>;
  #from: Uint8Array;
  /** These are the very arrays that `scan` has yielded as keys. It is undefined once there were too many. */
  #unmoved: Set<Uint8Array> | undefined = new Set();
  #leftBytes = 0;
  #incarnation = '';

  constructor({ kv, clock }: ObjectContext, bucket: BucketRecord, stamp: number, { signal }: CallOptions) {
    this.#kv = withRetriedReads(kv, clock);
    this.#bucket = bucket;
    this.#stamp = stamp;
    this.#call = { signal };
    this.#stored = new JobPosition({ kv: this.#kv, clock }, { job: 'move', codec, bucket });
    this.#from = versionsIn(bucket.id).from;
  }

  /** Resolves with the bytes that have yet to move. Call this first. */
  async begin(): Promise<number> {
    this.#incarnation = await this.#kv.requireSameIncarnation(this.#call);
    const last = await this.#stored.read(this.#call);
    if (
      last?.stamp === this.#stamp &&
      last.classId === classOf(this.#bucket) &&
      last.incarnation === this.#incarnation
    ) {
      this.#from = last.from;
      this.#unmoved = new Set(last.unmoved);
      this.#leftBytes = last.leftBytes;
    } else {
      for await (const { record } of scanRecords(this.#kv, placeDecoder, versionsIn(this.#bucket.id), this.#call))
        if (isMisplaced(this.#bucket, record)) this.#leftBytes += record.bytes;
    }
    return this.#leftBytes;
  }

  async *scan(): AsyncGenerator<Stored<VersionRecord>> {
    for (const key of [...(this.#unmoved ?? [])]) {
      const version = await readRecord(this.#kv, versionCodec, key, this.#call);
      if (version !== undefined && isMisplaced(this.#bucket, version.record)) yield version;
      else this.#unmoved?.delete(key);
    }
    const { to } = versionsIn(this.#bucket.id);
    for await (const page of scanPages(this.#kv, { from: this.#from, to }, this.#call)) {
      for (const { key, value } of page) {
        this.#from = successor(key);
        if (!isMisplaced(this.#bucket, placeDecoder.decode(value))) continue;
        if (this.#unmoved?.add(key).size === maxUnmoved + 1) this.#unmoved = undefined;
        yield { key, value, record: versionCodec.decode(value) };
        await this.#store('advance');
      }
      await this.#store('advance');
    }
  }

  noteMoved({ key, record }: Stored<VersionRecord>): void {
    this.#unmoved?.delete(key);
    this.#leftBytes -= record.bytes;
  }

  /** A full catalog may refuse the position, which only repeats work. */
  async end({ isComplete }: { readonly isComplete: boolean }): Promise<void> {
    if (isComplete) await this.#kv.requireSameIncarnation(this.#call);
    await (isComplete ? this.#stored.clear(this.#call) : this.#store('save')).catch(throwIfBug);
  }

  async #store(how: 'advance' | 'save'): Promise<void> {
    if (this.#unmoved === undefined) return;
    const reached = { from: this.#from, unmoved: [...this.#unmoved], leftBytes: this.#leftBytes };
    const validity = { stamp: this.#stamp, classId: classOf(this.#bucket), incarnation: this.#incarnation };
    await this.#stored[how]({ ...validity, ...reached }, this.#call);
  }
}
