/**
 * Plans the changes of open uploads. The standby copies them, so that their clients can go on after a failover.
 *
 * Invariant: a ready standby has exactly the home's uploads at the link's position, with all their parts. Any other
 * copy may be missing or lack parts, until the home sends them again (roles/complete-standby.ts):
 *
 * - Only the standby begins copies. Any other follower still ends the uploads that it has from an earlier role.
 * - The home sends the data of a part first, and the link turns that early part into a real one. If the early part is
 *   missing, a standby for which writes wait fetches the data now. One that is behind drops the upload instead, so
 *   that it catches up sooner.
 * - Uploads have no tombstones, so a scan drops them all, and so do some new roles (roles/drop-copies.ts).
 */
import { CopysetError } from '../../../base/errors.ts';
import type { UploadId } from '../../../contracts/storage/ids.ts';
import { classOf } from '../../../store/catalog/records/bucket.ts';
import type { BucketChange } from '../../../store/catalog/records/bucket-log.ts';
import { hasNoBlocks } from '../../../store/catalog/records/version.ts';
import { isStandby } from '../../../store/catalog/replicated.ts';
import { absent, asRead, readRecord, type Stored, unchanged } from '../../../store/catalog/stored.ts';
import {
  chargeWithParts,
  finishedUploadPut,
  type PartRecord,
  partCharge,
  partCodec,
  partKey,
  removeParts,
  reopenPut,
  type UploadRecord,
  uploadCharge,
  uploadCodec,
  uploadKey,
} from '../../../store/catalog/uploads.ts';
import { recordKeyUse } from '../../../store/catalog/used-keys.ts';
import type { Expectation, Put } from '../../../store/kv/kv.ts';
import { findEarlyPart } from '../blocks/early-parts.ts';
import { orderFor, partNumbers } from '../blocks/intake.ts';
import { isUnavailableInSource } from '../blocks/store-block.ts';
import type { LinkRun } from './link-run.ts';

export type UploadPlan = {
  readonly expect: Expectation[];
  readonly put: Put[];
  readonly delete: Uint8Array[];
  /** How much more the uploads and their parts count against the quota. It is negative if they count less. */
  addedBytes: number;
  /** The uploads that the commit ends. Their parts are left to be deleted afterwards. */
  readonly ended: Pick<UploadRecord, 'id' | 'key'>[];
};

/** The changes of one upload in one commit. */
type History = { readonly id: UploadId; readonly key: string; readonly changes: readonly BucketChange[] };

type Planning = { readonly run: LinkRun; readonly plan: UploadPlan; readonly taken: readonly Uint8Array[] };

/** `taken` has the keys of the early parts that the same commit uses for versions. */
export async function planUploads(run: LinkRun, changes: readonly BucketChange[], taken: readonly Uint8Array[]) {
  const plan: UploadPlan = { expect: [], put: [], delete: [], addedBytes: 0, ended: [] };
  // The uploads of a writer are its own.
  if (run.merges) return plan;
  const named = changes.flatMap((change) => {
    const { upload, part, endedUpload } = change;
    const name = upload ?? endedUpload ?? (part && { id: part.uploadId, key: part.key });
    return name === undefined ? [] : { id: name.id, key: name.key, change };
  });
  for (const [id, own] of Map.groupBy(named, (each) => each.id)) {
    const history = { id, key: own[0]?.key ?? '', changes: own.map(({ change }) => change) };
    await planUpload({ run, plan, taken }, history);
  }
  return plan;
}

async function planUpload(planning: Planning, { id, key, changes }: History): Promise<void> {
  const { run, plan } = planning;
  const { kv, clock } = run.deps.context;
  const catalogKey = uploadKey(run.bucket.id, key, id);
  const stored = await readRecord(kv, uploadCodec, catalogKey, run.call);
  const begun = isStandby(run.bucket) ? changes.find(({ upload }) => upload !== undefined)?.upload : undefined;
  const upload = stored?.record ?? (begun && { ...begun, classId: classOf(run.bucket) });
  const { endedUpload, version } = changes.at(-1) ?? {};
  const isNeeded = upload !== undefined && endedUpload === undefined && run.bucket.sites.standby?.state !== 'behind';
  const parts = await takeParts(planning, { classId: upload?.classId ?? classOf(run.bucket), isNeeded }, changes);
  if (upload === undefined) return;
  plan.expect.push(asRead(catalogKey, stored));
  if (endedUpload?.request !== undefined && version !== undefined)
    plan.put.push(finishedUploadPut({ upload, request: endedUpload.request, version, wallMs: clock.wallMs() }));
  if (endedUpload === undefined && parts !== undefined) return await planOpen(planning, { upload, stored, parts });
  if (stored === undefined) return;
  if (run.bucket.quotaBytes !== undefined) plan.addedBytes -= await chargeWithParts(kv, upload, run.call);
  plan.delete.push(catalogKey);
  plan.ended.push({ id, key });
}

/**
 * Uses up the early parts, and returns the last part of each number. Returns undefined if the data of one is missing.
 */
async function takeParts(
  { run, plan, taken }: Planning,
  { classId, isNeeded }: { readonly classId: number; readonly isNeeded: boolean },
  changes: readonly BucketChange[],
) {
  const parts = new Map<number, PartRecord | undefined>();
  for (const received of changes.flatMap(({ part }) => part ?? [])) {
    const part = { ...received, classId };
    parts.set(part.number, undefined);
    if (!isStandby(run.bucket)) continue;
    if (!hasNoBlocks(part)) {
      const find = () => findEarlyPart(run.deps.context.kv, part, [...taken, ...plan.delete], run.call);
      let early = await find();
      if (early === undefined && isNeeded && (await fetchPart(run, received, classId))) {
        early = await find();
        if (early === undefined) throw new CopysetError('conflict', 'the data of a part went to another change');
      }
      if (early === undefined) continue;
      plan.expect.push(unchanged(early));
      plan.delete.push(early.key);
    }
    parts.set(part.number, part);
  }
  const all = [...parts.values()];
  return all.every((part) => part !== undefined) ? all : undefined;
}

/** Makes an early part with the part's data. Resolves with false if the home cannot read it, as after an abort. */
async function fetchPart(run: LinkRun, part: PartRecord, classId: number): Promise<boolean> {
  // The early part is also missing if another process has applied this change.
  await run.throwIfOvertaken();
  const { deps, bucket, call } = run;
  const { intakes, source, context } = deps;
  const order = { ...orderFor(bucket, source, part), classId, wholeNumber: context.random.integer(partNumbers) };
  try {
    await intakes.receive({ ...order, isBackground: false }, call);
    return true;
  } catch (error) {
    if (isUnavailableInSource(error)) return false;
    throw error;
  }
}

type OpenUpload = {
  readonly upload: UploadRecord;
  readonly stored: Stored<UploadRecord> | undefined;
  readonly parts: readonly PartRecord[];
};

async function planOpen({ run, plan }: Planning, { upload, stored, parts }: OpenUpload): Promise<void> {
  const { kv } = run.deps.context;
  if (stored === undefined) {
    const key = uploadKey(run.bucket.id, upload.key, upload.id);
    // A crash may have left the parts of an earlier copy, which the home may have replaced since.
    if (upload.isResent === true) await removeParts(kv, upload.id, { ...run.call, expect: [absent(key)] });
    await recordKeyUse(kv, [upload], run.call);
    plan.put.push({ key, value: uploadCodec.encode(upload) });
    plan.addedBytes += uploadCharge(upload);
  } else plan.put.push(...reopenPut(stored));
  for (const part of parts) {
    const key = partKey(upload.id, part.number);
    // Only the link writes these parts, so the commit need not expect the one that it replaces.
    const replaced = run.bucket.quotaBytes === undefined ? undefined : await readRecord(kv, partCodec, key, run.call);
    plan.put.push({ key, value: partCodec.encode(part) });
    plan.addedBytes += partCharge(part) - (replaced === undefined ? 0 : partCharge(replaced.record));
  }
}
