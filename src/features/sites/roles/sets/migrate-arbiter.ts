/**
 * Up to format level 14, the arbiter had one record for each bucket. A home retires those before it writes the first
 * record of its set. A standby with the earlier program could otherwise claim one, and a takeover from before the
 * upgrade would go unnoticed.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { mapBounded } from '../../../../base/async/promises.ts';
import {
  defineRecord,
  flagField,
  idField,
  optional,
  required,
  textField,
  uintField,
} from '../../../../store/catalog/codec.ts';
import { logPositionField } from '../../../../store/catalog/records/bucket-sites.ts';
import type { ReplicatedBucket } from '../../../../store/catalog/replicated.ts';
import { readValue } from './arbiter.ts';
import { membersOf, ownSet, type Sides } from './records.ts';

const bucketCodec = defineRecord('record in the arbiter', 1, {
  epoch: required(1, uintField),
  epochSite: optional(2, uintField),
  changeCount: required(3, uintField),
  home: required(4, textField),
  standby: optional(5, textField),
  applied: optional(9, logPositionField),
  nonce: required(7, idField<string>()),
  isClaim: optional(8, flagField),
});

const recordsAtOnce = 16;

/** Resolves with the highest epoch in which another site has claimed or taken a bucket, or with undefined. */
export async function retireBucketRecords(sides: Sides, options: CallOptions): Promise<number | undefined> {
  const retire = async ({ id, sites }: ReplicatedBucket) => {
    for (;;) {
      const { value, replace } = await readValue(sides.deps, `home/${id}/${sites.lineage}`, options);
      const record = value && bucketCodec.decode(value);
      if (record !== undefined && record.epoch > sites.epoch && record.home !== sites.self) return record.epoch;
      // The record stays, because it may be the only way for a former home to learn of this site's takeover.
      if (record?.standby === undefined) return 0;
      if (await replace(bucketCodec.encode({ ...record, standby: undefined }))) return 0;
    }
  };
  const epochs = await mapBounded(await membersOf(sides.deps, ownSet(sides), options), recordsAtOnce, retire);
  return Math.max(0, ...epochs) || undefined;
}
