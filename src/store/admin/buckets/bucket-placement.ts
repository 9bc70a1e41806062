/**
 * Chooses the ordinary and the cold placement of a bucket: their copies or erasure codes, and their kinds of volumes.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError, needsForce } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import type { NewBucket, NewPlacement, PlacementProgress, UsableSpace } from '../../../contracts/admin/contract.ts';
import { storageKind } from '../../../contracts/options/values.ts';
import { checkBucketName, refuseReservedName } from '../../../contracts/s3/names.ts';
import {
  codedClassId,
  codeOfClass,
  type ErasureCode,
  fragmentCount,
  isCodedClass,
  parseCode,
  printCode,
} from '../../../contracts/storage/erasure-code.ts';
import { coldPlacementLevel } from '../../../contracts/storage/format-level.ts';
import { hasRaisedQuorum, placingFor, quorumFor } from '../../catalog/bucket-classes.ts';
import { type BucketPlacement, changeBucket, findBucket, placeBucket } from '../../catalog/buckets.ts';
import { requireEnabledLevel } from '../../catalog/format-level.ts';
import { hasTransitions } from '../../catalog/lifecycle/rules.ts';
import { readPlacement } from '../../catalog/placement.ts';
import { type BucketRecord, bucketKey, classOf } from '../../catalog/records/bucket.ts';
import { kindOf, type VolumeEntry } from '../../catalog/records/volume-entry.ts';
import { type ClassLayout, type PlacementRule, parseRule, printClass, printRule } from '../../layout/layout.ts';
import { startMove } from '../../maintenance/move-buckets.ts';
import { codedPlacement } from '../../object/buckets.ts';
import { classWithRule, type PlacementClass, previewClass } from '../../replica/change-volumes.ts';
import { type CodedClass, requireFit } from '../../replica/core/code-fit.ts';
import { usualCopies } from '../../replica/core/default-copies.ts';
import { weakening } from '../../replica/core/may-fail.ts';
import type { Storage } from '../../startup/storage.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import type { prepareCodedClass } from './coded-classes.ts';
import { whyOverfilled } from './conversion-space.ts';

export type PlacementDependencies = Pick<ServiceDependencies, 'storage' | 'jobs'> & {
  readonly prepareCode: (wanted: CodedClass, options: CallOptions) => ReturnType<typeof prepareCodedClass>;
};

/** Returns the rule of a class of copies, the kind of volume of a coded class, or `any`. */
export function printPlacement({ coded, rule }: ClassLayout): string {
  return coded?.kind ?? printRule(rule);
}

/** Checks that the volumes can hold a new bucket. For a coded bucket, it finds or creates the class. */
export async function prepareNewBucket(
  deps: PlacementDependencies,
  request: NewBucket,
  options: CallOptions = {},
): Promise<UsableSpace & { readonly classId?: number }> {
  const { storage } = deps;
  const { bucket, copies = 1 } = request;
  const code = requestedCode(request);
  if (code === undefined) {
    checkPlacement(storage, { copies, rule: [] });
    return {};
  }
  // A mistake in the name should not leave a coded class behind.
  checkBucketName(bucket);
  if ((await storage.context.kv.get(bucketKey(bucket), options)) !== undefined)
    throw new CopysetError('already_exists', `bucket ${bucket} already exists`, {
      details: { hint: `${cmd`copyset bucket placement ${bucket} --erasure ${printCode(code)}`} converts it` },
    });
  refuseReservedName(bucket);
  return deps.prepareCode({ code }, options);
}

function requestedCode({ erasure, copies, writeQuorum }: NewBucket): ErasureCode | undefined {
  if (erasure === undefined) return undefined;
  if ((copies ?? writeQuorum) === undefined) return parseCode(erasure);
  throw new CopysetError('request.invalid', '--erasure replaces --copies and --write-quorum; leave them out');
}

/**
 * Changes the placement of a bucket and reports the progress of the move. If the placement is unchanged, this only
 * reports on the objects that are still being moved.
 */
export async function* changePlacement(
  deps: PlacementDependencies,
  request: NewPlacement,
  options: CallOptions,
): AsyncGenerator<PlacementProgress> {
  const { storage, jobs } = deps;
  const { record } = await findBucket(storage.context.kv, request.bucket, options);
  const place = request.cold === true ? placeCold : placeOrdinary;
  const usableBytes = await place(deps, record, request, options);
  for await (const progress of jobs.follow(startMove(storage, jobs, record), options))
    yield { ...progress, usableBytes };
}

/** Stores a placement, and resolves with the bytes that a coded class can still take. */
type Place = (
  deps: PlacementDependencies,
  bucket: BucketRecord,
  request: NewPlacement,
  options: CallOptions,
) => Promise<number | undefined>;

const placeOrdinary: Place = async (deps, bucket, request, options) => {
  const { kv, stamps } = deps.storage.context;
  const { usableBytes, ...placement } = await prepareClass(deps, { bucket, isCold: false }, request, options);
  const choice = request.copies === undefined ? {} : { hasChosenCopies: true };
  const change = { placement: { ...placement, ...choice }, stamp: stamps.next().stamp };
  if (classOf(placement) !== classOf(bucket)) await placeBucket(kv, bucket.name, change, options);
  else if (request.copies !== undefined && bucket.hasChosenCopies !== true)
    await changeBucket(kv, bucket.name, (now) => ({ ...now, ...choice }), options);
  return usableBytes;
};

const placeCold: Place = async (deps, bucket, request, options) => {
  const { kv, stamps } = deps.storage.context;
  if (request.placement === 'none') return removeCold(deps, bucket, request, options);
  if ((bucket.cold ?? request.placement ?? request.erasure ?? request.copies) === undefined)
    throw new CopysetError(
      'request.invalid',
      `Bucket ${bucket.name} has no cold placement yet. Say where cold objects go, as in ` +
        cmd`copyset bucket placement ${bucket.name} hdd --erasure 4+2 --cold`,
    );
  await requireEnabledLevel(kv, coldPlacementLevel, 'A cold placement', options);
  const prepared = await prepareClass(deps, { bucket, isCold: true }, request, options);
  const cold = { classId: classOf(prepared), copies: prepared.copies };
  if (cold.classId !== bucket.cold?.classId)
    await placeBucket(kv, bucket.name, { placement: { cold }, stamp: stamps.next().stamp }, options);
  return prepared.usableBytes;
};

/** The cold objects return to the ordinary placement. */
const removeCold: Place = async ({ storage }, bucket, { copies, erasure, force }, options) => {
  const { context, layouts } = storage;
  if ((copies ?? erasure) !== undefined)
    throw new CopysetError(
      'request.invalid',
      'The rule none removes the cold placement; leave out --copies and --erasure',
    );
  if (bucket.cold === undefined) return undefined;
  if (force !== true) {
    const volumes = (await readPlacement(context.kv, options)).volumes.map(({ record }) => record);
    const [cold, ordinary] = [
      await layouts.refresh(bucket.cold.classId, options),
      await layouts.refresh(classOf(bucket), options),
    ];
    const loss = weakening({ volumes, layouts: [cold] }, { volumes, layouts: [ordinary] });
    const hasRules = bucket.lifecycle?.rules.some(hasTransitions) || bucket.checkpointRules?.some((rule) => rule.cold);
    const risks = [
      loss && `The cold data of bucket ${bucket.name} ${loss}.`,
      hasRules ? `The rules of bucket ${bucket.name} would no longer move objects in this site.` : undefined,
      await whyOverfilled(storage, { bucket, isCold: true }, ordinary, options),
    ].filter((risk) => risk !== undefined);
    if (risks.length > 0) throw needsForce(risks);
  }
  const change = { placement: { cold: undefined }, stamp: context.stamps.next().stamp };
  await placeBucket(context.kv, bucket.name, change, options);
  return undefined;
};

/** One of the two placements of a bucket. The first cold placement begins with the settings of the ordinary one. */
type Changed = { readonly bucket: BucketRecord; readonly isCold: boolean };

async function prepareClass(
  deps: PlacementDependencies,
  changed: Changed,
  request: NewPlacement,
  options: CallOptions,
): Promise<BucketPlacement & UsableSpace> {
  const { storage } = deps;
  const before = placingFor(changed.bucket, changed);
  const current = await storage.layouts.current(classOf(before), options);
  const code = requestedCode(request) ?? (request.copies === undefined ? codeOfClass(current.classId) : undefined);
  const placement = request.placement ?? printPlacement(current);
  if (code !== undefined) {
    const kind = parseKind(placement, code);
    // A repeated command only watches the conversion, which must also work after the loss of a disk.
    const { data, parity } = codeOfClass(current.classId) ?? {};
    if (data === code.data && parity === code.parity && current.coded?.kind === kind)
      return codedPlacement(current.classId);
    const wanted = { classId: codedClassId(code), copies: fragmentCount(code), coded: { kind } };
    if (request.force !== true) await refuseRisks(storage, changed, wanted, options);
    const { classId, usableBytes } = await deps.prepareCode({ code, kind }, options);
    return { ...codedPlacement(classId), usableBytes };
  }
  const { copies = before.copies } = request;
  const isOneKind = placement !== 'any' && storageKind.read(placement) !== undefined;
  const rule = isOneKind ? [{ kind: placement, copies }] : parseRule(placement);
  // The ordinary placement may get more copies when the store grows, and the cold one would then silently have fewer.
  if (changed.isCold && (changed.bucket.cold ?? request.copies) === undefined && copies < usualCopies)
    throw new CopysetError(
      'request.invalid',
      `Say how many copies cold objects get, as in --copies ${Math.max(copies, copiesIn(rule))}. ` +
        'That number stays when the store grows',
    );
  checkPlacement(storage, { copies, rule });
  const wanted = { classId: copies, copies, ...(rule.length > 0 && { rule }) };
  if (request.force !== true) await refuseRisks(storage, changed, wanted, options);
  const classId = await classWithRule(storage.context.kv, { copies, rule }, options);
  await storage.layouts.refresh(classId, options);
  return { classId, copies, writeQuorum: quorumFor(changed.bucket, copies) };
}

export function describeLostQuorum({ name, writeQuorum }: BucketRecord): string {
  return `Writes to bucket ${name} would no longer wait until ${writeQuorum} copies are durable.`;
}

/** All fragments are on one kind of volume. For 4+2, the rule is therefore `hdd`, or `hdd=6`. */
function parseKind(placement: string, code: ErasureCode): string | undefined {
  if (placement === 'any') return undefined;
  const kind = placement.endsWith(`=${fragmentCount(code)}`)
    ? placement.slice(0, placement.lastIndexOf('='))
    : placement;
  if (storageKind.read(kind) !== undefined) return kind;
  throw new CopysetError(
    'request.invalid',
    `An erasure code cannot follow the rule ${placement}. As the rule, give one kind of disk, such as nvme, or any.`,
  );
}

/** Judges a preview of the class, because a store has room for only a few classes and never removes one. */
async function refuseRisks(
  storage: Storage,
  changed: Changed,
  wanted: PlacementClass,
  options: CallOptions,
): Promise<void> {
  const { context, layouts } = storage;
  const { bucket, isCold } = changed;
  const before = placingFor(bucket, changed);
  const placement = await readPlacement(context.kv, options);
  const volumes = placement.volumes.map(({ record }) => record);
  const code = codeOfClass(wanted.classId);
  if (code !== undefined) requireFit(volumes, { code, kind: wanted.coded?.kind });
  const current = await layouts.refresh(classOf(before), options);
  const after = await previewClass(placement, wanted, options);
  if (after.layouts.every((layout) => printClass(layout) === printClass(current))) return;
  const loss = weakening({ volumes, layouts: [current] }, after);
  const overfilled = await whyOverfilled(storage, changed, after.layouts[0] as ClassLayout, options);
  const lowersQuorum =
    code === undefined ? quorumFor(bucket, wanted.copies) < before.writeQuorum : hasRaisedQuorum(before);
  const lostQuorum =
    lowersQuorum && !isCodedClass(classOf(before)) ? describeLostQuorum({ ...bucket, ...before }) : undefined;
  const risks = [
    loss && `${isCold ? 'The cold data of bucket' : 'Bucket'} ${bucket.name} ${loss}.`,
    lostQuorum,
    overfilled,
  ].filter((risk) => risk !== undefined);
  if (risks.length > 0) throw needsForce(risks);
}

function copiesIn(rule: PlacementRule): number {
  return rule.reduce((sum, term) => sum + term.copies, 0);
}

type PlacementRequest = { readonly copies: number; readonly rule: PlacementRule };

/** Rejects a placement that needs more failure domains than are available, because the bucket would not be writable. */
function checkPlacement({ registry }: Storage, { copies, rule }: PlacementRequest): void {
  const active = registry.all().flatMap(({ entry }) => (entry.state === 'active' ? entry : []));
  const inRule = copiesIn(rule);
  if (inRule > copies)
    throw new CopysetError(
      'request.invalid',
      `${printRule(rule)} places ${inRule} copies, but the bucket has ${copies}; add --copies ${inRule}`,
    );
  const isOther = (entry: VolumeEntry) => rule.every(({ kind }) => kind !== kindOf(entry));
  const needs = [
    ...rule.map((term) => ({ ...term, volumes: active.filter((entry) => kindOf(entry) === term.kind) })),
    { kind: rule.length === 0 ? 'any' : 'another', copies: copies - inRule, volumes: active.filter(isOther) },
  ];
  for (const need of needs) {
    const domains = new Set(need.volumes.map(({ id }) => registry.domainOf(id))).size;
    if (need.copies <= domains) continue;
    const kinds = [...Map.groupBy(active, kindOf)].map(([kind, { length }]) => `${length} ${kind}`).join(', ');
    throw new CopysetError(
      'precondition_failed',
      `${need.copies} of the copies need ${need.copies} failure domains of ${need.kind} kind, ` +
        `but there are only ${domains} (volumes: ${kinds}). ` +
        'Add such a volume in another failure domain with `copyset volume add`, or choose fewer copies.',
    );
  }
}
