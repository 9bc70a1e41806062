/**
 * Begins and ends the restore of one bucket. In between, the bucket's record names the snapshot. `status` can then show
 * an interrupted restore, and a second attempt continues with the same snapshot even if there are newer ones.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { cmd, sh } from '../../base/shell.ts';
import { nameForRestore } from '../../contracts/admin/backup-service.ts';
import { checkBucketName, refuseReservedName } from '../../contracts/s3/names.ts';
import { codeOfClass } from '../../contracts/storage/erasure-code.ts';
import { coldPlacementLevel, dataSetsLevel } from '../../contracts/storage/format-level.ts';
import { type BucketId, newId } from '../../contracts/storage/ids.ts';
import {
  addBucket,
  changeBucket,
  findBucket,
  findPlaceholder,
  isPlaceholder,
  listBuckets,
  removePlaceholder,
} from '../../store/catalog/buckets.ts';
import { requireEnabledLevel } from '../../store/catalog/format-level.ts';
import { setQuota } from '../../store/catalog/quotas.ts';
import {
  type BucketRecord,
  type BucketRestore,
  bucketCodec,
  bucketKey,
  classOf,
  type IncompleteRestore,
  lastingIdOf,
  settingsUnder,
} from '../../store/catalog/records/bucket.ts';
import { mayLackVersions } from '../../store/catalog/replicated.ts';
import { readRecord, type Stored } from '../../store/catalog/stored.ts';
import type { Kv } from '../../store/kv/kv.ts';
import { placementWithCode } from '../../store/object/buckets.ts';
import type { ObjectContext } from '../../store/object/context.ts';

/** `saved` is the bucket in the snapshot, and `name` is its name in the store. */
export type BucketTask = {
  readonly saved: BucketRecord;
  readonly name: string;
  readonly url: string;
  readonly snapshot: string;
  readonly prefix: string;
};

/** Creates a bucket in a store whose names another site may decide. */
export type AddBucket = (bucket: BucketRecord, options: CallOptions & { readonly staysHere: true }) => Promise<void>;

/** An earlier attempt has created a bucket that is `resumed`. Only a whole store can have `finished` ones. */
export type OpenedBucket = {
  readonly bucket: Stored<BucketRecord>;
  readonly state: 'created' | 'resumed' | 'finished';
};

/** Returns the command that continues the restore into the bucket `name`. */
export function continuationOf(name: string, { url, snapshot, bucket, prefix }: BucketRestore): string {
  const into = name === bucket ? [] : ['--into', name];
  return sh`copyset backup restore ${url} s3://${bucket}/${prefix} --at ${snapshot.slice(0, 8)} ${into}`;
}

/** Returns the commands that give up an unfinished bucket. A read-only fork cannot be emptied first. */
export function removalOf({ name, fork }: BucketRecord): string[] {
  const remove = sh`copyset bucket rm ${name}`;
  return fork?.isReadOnly === true ? [remove] : [sh`copyset rm -r --versions s3://${name}`, remove];
}

/**
 * Resolves with false if the name is free or has a placeholder, and with true if this very restore has created the
 * bucket and has not ended. Rejects with `precondition_failed` if any other bucket has the name.
 */
export async function isResumed(kv: Kv, name: string, wanted: BucketRestore, options: CallOptions): Promise<boolean> {
  const found = await readBucket(kv, name, options);
  if (found === undefined || (await isPlaceholder(kv, found, options))) return false;
  const begun = found.restore;
  if (begun === undefined) {
    const taken = (await listBuckets(kv, options)).map((bucket) => bucket.name);
    const hint = adviseNewBucket(wanted, nameForRestore(wanted.bucket, taken), taken.includes(wanted.bucket));
    const problem = `Bucket ${name} exists, and a restore only fills a new bucket`;
    throw new CopysetError('precondition_failed', problem, { details: { hint } });
  }
  if (begun.snapshot === wanted.snapshot && begun.bucket === wanted.bucket && begun.prefix === wanted.prefix)
    return true;
  const hint =
    `continue that one with \`${continuationOf(name, begun)}\`, or delete the bucket with ` +
    `\`${removalOf(found).join('` and `')}\``;
  throw new CopysetError('precondition_failed', `Bucket ${name} is in the middle of another restore`, {
    details: { hint },
  });
}

function adviseNewBucket({ bucket, prefix }: BucketRestore, into: string, hasOriginal: boolean): string {
  const repeat = `repeat the command with \`--into ${into}\``;
  if (!hasOriginal) return repeat;
  // `sync` works on whole folders, so its --delete would reach beyond any other prefix.
  const folder = prefix.slice(0, prefix.lastIndexOf('/') + 1);
  const sync = cmd`copyset sync s3://${into}/${folder} s3://${bucket}/${folder}`;
  const deletes = folder === prefix ? ', and --delete also removes those that the snapshot does not have' : '';
  return `${repeat}. Then ${sync} puts the objects back; --dry-run shows which${deletes}`;
}

async function readBucket(kv: Kv, name: string, options: CallOptions): Promise<BucketRecord | undefined> {
  return (await readRecord(kv, bucketCodec, bucketKey(name), options))?.record;
}

/** Returns the bucket of which `saved` is a backup, or an earlier restore of it, if the store has that. */
async function findOriginal(kv: Kv, saved: BucketRecord, options: CallOptions): Promise<BucketRecord | undefined> {
  const found = await readBucket(kv, saved.name, options);
  return found !== undefined && lastingIdOf(found) === lastingIdOf(saved) ? found : undefined;
}

/** Rejects with `precondition_failed` if a bucket that is not part of this restore has the name. */
export async function openBucket(
  context: ObjectContext,
  task: BucketTask & { readonly isWholeStore: boolean; readonly addBucket?: AddBucket | undefined },
  options: CallOptions,
): Promise<OpenedBucket> {
  const { kv } = context;
  const { saved, name, url, snapshot, prefix } = task;
  checkBucketName(name);
  if (saved.fork !== undefined) await requireEnabledLevel(kv, dataSetsLevel, `The fork ${saved.name}`, options);
  const restore = { url, snapshot, bucket: saved.name, prefix };
  const open = async (state: OpenedBucket['state']) => ({ bucket: await findBucket(kv, name, options), state });
  const original = await findOriginal(kv, saved, options);
  if (task.isWholeStore && original !== undefined && original.restore === undefined) return open('finished');
  if (await isResumed(kv, name, restore, options)) {
    // The repository may have moved since the earlier attempt.
    await changeBucket(
      kv,
      name,
      (bucket) => ({ ...bucket, restore: bucket.restore && { ...bucket.restore, url } }),
      options,
    );
    return open('resumed');
  }
  if (name !== saved.name) refuseReservedName(name);
  // Buckets of one placement class share their blocks. So the restore needs no space for those that the original has,
  // and heals those that it has lost.
  const placement =
    original === undefined
      ? { ...(await savedCode(context, saved, options)), cold: await savedColdCode(context, saved, options) }
      : {
          classId: original.classId,
          copies: original.copies,
          writeQuorum: original.writeQuorum,
          hasChosenCopies: original.hasChosenCopies,
          cold: original.cold,
        };
  const placeholder = await findPlaceholder(kv, name, options);
  if (placeholder !== undefined) await removePlaceholder(kv, placeholder, options);
  const bucket = { ...newBucket(context, task), ...placement, restore };
  await (task.addBucket?.(bucket, { ...options, staysHere: true }) ?? addBucket(kv, bucket, options));
  return open('created');
}

type Closing = {
  readonly saved: BucketRecord;
  readonly restored: BucketRecord;
  readonly isDamaged: boolean;
  readonly incomplete: IncompleteRestore | undefined;
};

/** Sets the quota, and lets clients write. A fork that lacks objects becomes an ordinary bucket. */
export async function closeBucket(
  { kv, stamps }: ObjectContext,
  { saved, restored, isDamaged, incomplete }: Closing,
  options: CallOptions,
): Promise<void> {
  const { id, name } = restored;
  const call = { ...options, bucketIds: new Map([[name, id]]) };
  const clock = { wallMs: () => stamps.nowMs() };
  const quotaBytes = saved.pendingQuotaBytes ?? saved.quotaBytes;
  if (quotaBytes !== undefined) await setQuota(kv, name, quotaBytes, { clock, ...call });
  const close = (bucket: BucketRecord) => ({
    ...bucket,
    fork: isDamaged ? undefined : bucket.fork,
    restore: undefined,
    incompleteRestore: incomplete ?? bucket.incompleteRestore,
  });
  await changeBucket(kv, name, close, call);
}

/** A coded bucket keeps its code if this store can hold it, because copies might not fit on the same disks. */
async function savedCode({ kv }: ObjectContext, saved: Pick<BucketRecord, 'classId' | 'copies'>, options: CallOptions) {
  const code = codeOfClass(classOf(saved));
  return code && (await placementWithCode(kv, code, options).catch(unlessRefused));
}

/** A cold placement returns only if it has a code. A snapshot does not say on which kind of volumes a class was. */
async function savedColdCode(context: ObjectContext, { cold }: BucketRecord, options: CallOptions) {
  if (cold === undefined) return undefined;
  const coded = await requireEnabledLevel(context.kv, coldPlacementLevel, 'A cold placement', options).then(
    () => savedCode(context, cold, options),
    unlessRefused,
  );
  return coded && { classId: classOf(coded), copies: coded.copies };
}

function unlessRefused(error: unknown): undefined {
  if (!isCopysetError(error, 'precondition_failed')) throw error;
  return undefined;
}

/** A new bucket gets this store's default number of copies, because its disks may be different. */
function newBucket({ random, bucketDefaults }: ObjectContext, { saved, name, prefix }: BucketTask): BucketRecord {
  const isWhole = saved.restore === undefined && !mayLackVersions(saved);
  const { sites } = saved;
  const settings = settingsUnder(name, saved);
  // A replicated bucket returns as an independent one. Its versions still have epochs, and a key may have conflicts.
  const independent = sites && {
    self: sites.self,
    selfNumber: sites.selfNumber,
    home: sites.self,
    replicas: [],
    epoch: sites.epoch,
    changeCount: 0,
    lineage: newId<string>(random),
  };
  // The versions keep their dates, so lifecycle and checkpoint rules could at once delete what was restored.
  const lifecycle = settings.lifecycle && {
    ...settings.lifecycle,
    rules: settings.lifecycle.rules.map((rule) => ({ ...rule, isEnabled: false })),
  };
  const checkpointRules = settings.checkpointRules?.map((rule) => ({ ...rule, keep: undefined }));
  return {
    ...bucketDefaults,
    ...settings,
    lifecycle,
    checkpointRules,
    // A part of a fork must not pass for the data that a checkpoint names.
    fork: isWhole && saved.fork?.prefix.startsWith(prefix) === true ? saved.fork : undefined,
    id: newId<BucketId>(random),
    name,
    sites: independent,
  };
}
