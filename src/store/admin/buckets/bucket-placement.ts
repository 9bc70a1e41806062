/** Chooses the placement class of a bucket: its copies or its erasure code, and the kinds of volumes that store it. */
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
import { type BucketPlacement, changeBucket, findBucket, placeBucket } from '../../catalog/buckets.ts';
import { readPlacement } from '../../catalog/placement.ts';
import { type BucketRecord, bucketKey, classOf } from '../../catalog/records/bucket.ts';
import { kindOf, type VolumeEntry } from '../../catalog/records/volume-entry.ts';
import { type ClassLayout, type PlacementRule, parseRule, printClass, printRule } from '../../layout/layout.ts';
import { startMove } from '../../maintenance/move-buckets.ts';
import { codedPlacement, defaultQuorum } from '../../object/buckets.ts';
import { classWithRule, type PlacementClass, previewClass } from '../../replica/change-volumes.ts';
import { type CodedClass, requireFit } from '../../replica/core/code-fit.ts';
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
  const { kv, stamps } = storage.context;
  const { record } = await findBucket(kv, request.bucket, options);
  const { usableBytes, ...placement } = await prepareClass(deps, record, request, options);
  await storage.layouts.refresh(classOf(placement), options);
  const choice = request.copies === undefined ? {} : { hasChosenCopies: true };
  const change = { placement: { ...placement, ...choice }, stamp: stamps.next().stamp };
  if (classOf(placement) !== classOf(record)) await placeBucket(kv, record.name, change, options);
  else if (request.copies !== undefined && record.hasChosenCopies !== true)
    await changeBucket(kv, record.name, (bucket) => ({ ...bucket, ...choice }), options);
  for await (const progress of jobs.follow(startMove(storage, jobs, record.name), options))
    yield { ...progress, usableBytes };
}

async function prepareClass(
  deps: PlacementDependencies,
  bucket: BucketRecord,
  request: NewPlacement,
  options: CallOptions,
): Promise<BucketPlacement & UsableSpace> {
  const { storage } = deps;
  const code = requestedCode(request) ?? (request.copies === undefined ? codeOfClass(classOf(bucket)) : undefined);
  const placement = request.placement ?? printPlacement(await storage.layouts.current(classOf(bucket), options));
  if (code !== undefined) {
    const kind = parseKind(placement);
    const { classId: current, coded } = await storage.layouts.current(classOf(bucket), options);
    // A repeated command only watches the conversion, which must also work after the loss of a disk.
    const { data, parity } = codeOfClass(current) ?? {};
    if (data === code.data && parity === code.parity && coded?.kind === kind) return codedPlacement(current);
    const wanted = { classId: codedClassId(code), copies: fragmentCount(code), coded: { kind } };
    if (request.force !== true) await refuseRisks(storage, bucket, wanted, options);
    const { classId, usableBytes } = await deps.prepareCode({ code, kind }, options);
    return { ...codedPlacement(classId), usableBytes };
  }
  const { copies = bucket.copies } = request;
  const wasCoded = isCodedClass(classOf(bucket));
  const keepsKind = wasCoded && request.placement === undefined && placement !== 'any';
  const rule = keepsKind ? [{ kind: placement, copies }] : parseRule(placement);
  checkPlacement(storage, { copies, rule });
  const wanted = { classId: copies, copies, ...(rule.length > 0 && { rule }) };
  if (request.force !== true) await refuseRisks(storage, bucket, wanted, options);
  const classId = await classWithRule(storage.context.kv, { copies, rule }, options);
  return { classId, copies, writeQuorum: quorumFor(bucket, copies) };
}

/** A quorum that the operator has raised stays, as far as the new number of copies allows. */
export function quorumFor(bucket: BucketRecord, copies: number): number {
  if (copies === bucket.copies) return bucket.writeQuorum;
  return Math.max(defaultQuorum(copies), hasRaisedQuorum(bucket) ? Math.min(bucket.writeQuorum, copies) : 0);
}

function hasRaisedQuorum({ copies, writeQuorum }: BucketRecord): boolean {
  return writeQuorum > defaultQuorum(copies);
}

export function describeLostQuorum({ name, writeQuorum }: BucketRecord): string {
  return `Writes to bucket ${name} would no longer wait until ${writeQuorum} copies are durable.`;
}

function parseKind(placement: string): string | undefined {
  if (placement === 'any') return undefined;
  if (storageKind.read(placement) !== undefined) return placement;
  throw new CopysetError(
    'request.invalid',
    `An erasure code cannot follow the rule ${placement}. As the rule, give one kind of disk, such as nvme, or any.`,
  );
}

/** Judges a preview of the class, because a store has room for only a few classes and never removes one. */
async function refuseRisks(
  storage: Storage,
  bucket: BucketRecord,
  wanted: PlacementClass,
  options: CallOptions,
): Promise<void> {
  const { context, layouts } = storage;
  const placement = await readPlacement(context.kv, options);
  const volumes = placement.volumes.map(({ record }) => record);
  const code = codeOfClass(wanted.classId);
  if (code !== undefined) requireFit(volumes, { code, kind: wanted.coded?.kind });
  const current = await layouts.refresh(classOf(bucket), options);
  const after = await previewClass(placement, wanted, options);
  if (after.layouts.every((layout) => printClass(layout) === printClass(current))) return;
  const loss = weakening({ volumes, layouts: [current] }, after);
  const overfilled = await whyOverfilled(storage, bucket, after.layouts[0] as ClassLayout, options);
  const lowersQuorum =
    code === undefined ? quorumFor(bucket, wanted.copies) < bucket.writeQuorum : hasRaisedQuorum(bucket);
  const lostQuorum = lowersQuorum && !isCodedClass(classOf(bucket)) ? describeLostQuorum(bucket) : undefined;
  const risks = [loss && `Bucket ${bucket.name} ${loss}.`, lostQuorum, overfilled].filter((risk) => risk !== undefined);
  if (risks.length > 0) throw needsForce(risks);
}

type PlacementRequest = { readonly copies: number; readonly rule: PlacementRule };

/** Rejects a placement that needs more failure domains than are available, because the bucket would not be writable. */
function checkPlacement({ registry }: Storage, { copies, rule }: PlacementRequest): void {
  const active = registry.all().flatMap(({ entry }) => (entry.state === 'active' ? entry : []));
  const inRule = rule.reduce((sum, term) => sum + term.copies, 0);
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
