/**
 * Long jobs store how far they have come, so that they continue after a restart or on another node. Losing a position
 * must only repeat work: a write may fail or arrive late, and migrations and restores leave all positions out.
 */
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import { throwIfBug } from '../../base/errors.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { Kv } from '../kv/kv.ts';
import type { RecordCodec } from './codec/record.ts';
import { type BucketRecord, bucketCodec, bucketKey } from './records/bucket.ts';
import { allJobPositions, type JobPositionRecord, jobPositionCodec, jobPositionKey } from './records/job-position.ts';
import { volumeKey } from './records/volume-entry.ts';
import { readRecord, scanRecords, unchanged } from './stored.ts';

const saveEveryMs = 10_000;

type JobIdentity<P> = {
  /** There must be few such names, because a position without a bucket or a volume stays until its job clears it. */
  readonly job: string;
  readonly codec: RecordCodec<P>;
  readonly bucket?: Pick<BucketRecord, 'id' | 'name'> | undefined;
  readonly volume?: VolumeId | undefined;
};

export class JobPosition<P> {
  readonly #kv: Kv;
  readonly #clock: Clock;
  readonly #identity: JobIdentity<P>;
  readonly #key: Uint8Array;
  #savedAtMs: number;

  constructor({ kv, clock }: { readonly kv: Kv; readonly clock: Clock }, identity: JobIdentity<P>) {
    this.#kv = kv;
    this.#clock = clock;
    this.#identity = identity;
    this.#key = jobPositionKey(identity.job, identity.bucket?.id ?? identity.volume);
    this.#savedAtMs = clock.monotonicMs();
  }

  async read(call: CallOptions): Promise<P | undefined> {
    const stored = await readRecord(this.#kv, jobPositionCodec, this.#key, call);
    return stored && this.#identity.codec.decode(stored.record.position);
  }

  /** Call this after every step. It saves the position every ten seconds, and a failure does not end the job. */
  async advance(position: P, call: CallOptions): Promise<void> {
    if (this.#clock.monotonicMs() - this.#savedAtMs < saveEveryMs) return;
    await this.save(position, call).catch(throwIfBug);
    throwIfAborted(call.signal);
  }

  async save(position: P, call: CallOptions): Promise<void> {
    const { codec, bucket, volume } = this.#identity;
    this.#savedAtMs = this.#clock.monotonicMs();
    const record = { position: codec.encode(position), bucketId: bucket?.id, bucket: bucket?.name, volume };
    await this.#kv.commit({ put: [{ key: this.#key, value: jobPositionCodec.encode(record) }] }, call);
  }

  async clear(call: CallOptions): Promise<void> {
    await this.#kv.commit({ delete: [this.#key] }, call);
  }
}

/** Removes the positions whose bucket or volume is gone. A mistake only repeats work, so no read is confirmed. */
export async function removeOrphanPositions(kv: Kv, call: CallOptions): Promise<void> {
  for await (const stored of scanRecords(kv, jobPositionCodec, allJobPositions, call)) {
    if (!(await hasSubject(kv, stored.record, call)))
      await kv.commit({ expect: [unchanged(stored)], delete: [stored.key] }, call);
  }
}

async function hasSubject(kv: Kv, { bucket, bucketId, volume }: JobPositionRecord, call: CallOptions) {
  if (bucket !== undefined) return (await readRecord(kv, bucketCodec, bucketKey(bucket), call))?.record.id === bucketId;
  return volume === undefined || (await kv.get(volumeKey(volume), call)) !== undefined;
}
