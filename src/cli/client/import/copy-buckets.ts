/**
 * Copies one bucket or all buckets from one S3 service to another, for `import` and `export`, and reports what could
 * not be copied.
 */

import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { hex } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { systemRandom } from '../../../base/random.ts';
import { jobLimits, type S3Client } from '../../../clients/s3/client.ts';
import { type CommandContext, type ExitCode, exitCodes } from '../../../clients/terminal/command.ts';
import { printBytes, printCount } from '../../../clients/terminal/print.ts';
import { checkKey, isDenied } from '../../../clients/transfer/denied.ts';
import { EncryptedCopies } from '../../../clients/transfer/encrypted-copies.ts';
import { firstObject } from '../../../clients/transfer/first-object.ts';
import type { ImportSource } from '../../../clients/transfer/source.ts';
import type { Connection } from '../../../clients/transfer/transfer.ts';
import { defaultStateDirectory } from '../../../clients/transfer/upload-states.ts';
import { unlessMissingOrDenied } from '../../../clients/transfer/uploaded-parts.ts';
import { endpointOptionNames, isSameEndpoint } from '../../common/connect-s3.ts';
import { toCommandError } from '../../common/report-error.ts';
import {
  overlaps,
  parseS3Location,
  prefixBelow,
  printS3Location,
  refuseOverlap,
  type S3Location,
} from '../../common/s3-location.ts';
import { TransferProgress } from '../../common/transfer-progress.ts';
import type { Call, OptionName } from '../options/table.ts';
import { contextOf, throwIfEndsAll } from '../transfer/run-transfers.ts';
import { requireDenials } from './copy-denials.ts';
import {
  copyAfterLocks,
  copySettings,
  deniedResults,
  enableObjectLock,
  hasObjectLock,
  isPolicyCopied,
  prepareDefaultRetention,
  type SettingResult,
  type SettingsCopy,
} from './copy-settings.ts';
import { enableVersioning } from './copy-versioning.ts';
import { type FindingKind, Findings } from './findings.ts';
import type { Cache, ImportJob, Locks } from './import-job.ts';
import { importObjects } from './import-objects.ts';
import { ImportRecord } from './import-record.ts';
import { refuseToPublish } from './private-repositories.ts';
import { lockReader, openS3Source, versioningOf } from './s3-objects.ts';
import { createListingFile } from './sorted-listing.ts';

export const copyOptionNames = [
  ...([
    'allBuckets',
    'currentOnly',
    'delete',
    'overwrite',
    'plainText',
    'force',
    'dryRun',
    'parallel',
    'partBytes',
    'stateDir',
  ] as const),
  ...endpointOptionNames,
] as const satisfies readonly OptionName[];

export type CopyCall = Call<(typeof copyOptionNames)[number]>;
/** The two services of a copy. `hasMd5Etags` describes the source and is explained in `ImportSource`. */
export type S3Ends = { readonly source: Connection; readonly target: Connection; readonly hasMd5Etags: boolean } & Pick<
  SettingsCopy,
  'isExport'
>;
type Buckets = { readonly from: S3Location; readonly to: S3Location };

/**
 * The connection settings for a copy. It needs extra connections to read listings and tags while data is transferred.
 */
export function connectionUse({ options }: CopyCall) {
  // This user agent makes a Copyset server return MD5s as ETags.
  return { ...jobLimits, maxConnections: 2 * options.parallel + 8, userAgent: 'copyset-import', usesBatches: true };
}

export async function copyBuckets(call: CopyCall, context: CommandContext, ends: S3Ends): Promise<ExitCode> {
  let exitCode: ExitCode = exitCodes.ok;
  const all = await bucketsToCopy(call, ends.source);
  if (isOtherHalf(call) && !call.options.dryRun) await refuseSameCatalog(ends);
  for (const buckets of all) {
    const copy = { ...ends, ...buckets };
    if (!isOtherHalf(call)) await refuseCopyOntoItself(copy);
    const code = await copyBucket(call, context, copy).catch(async (thrown: unknown) => {
      const error = toCommandError(thrown);
      if (!call.options.allBuckets) throw error;
      if (error.details.what !== 'bucket')
        await throwIfEndsAll(error, () => Promise.all([ends.source, ends.target].map(checkKey)));
      const bucket = { from: printS3Location(copy.from), to: printS3Location(copy.to), bytes: 0 };
      const { hint } = error.details;
      const message = typeof hint === 'string' ? `${error.message}; ${hint}` : error.message;
      new TransferProgress(context, systemClock).fail(bucket, { code: error.code, message });
      return exitCodes.notMet;
    });
    if (code !== exitCodes.ok) exitCode = code;
  }
  return exitCode;
}

function isOtherHalf({ options }: CopyCall): boolean {
  return options.allBuckets && options.force;
}

/** With `--all-buckets`, the flag has the meaning above, and overrides no refusal. */
function isForced({ options }: CopyCall): boolean {
  return options.force && !options.allBuckets;
}

/** Two halves of a site list their older objects alike, so only a new write tells them from one store. */
async function refuseSameCatalog({ source, target }: S3Ends): Promise<void> {
  const probe = `copyset-probe-${hex(systemRandom.bytes(8))}`;
  await target.createBucket(probe);
  try {
    if (!(await source.listBuckets()).some(({ name }) => name === probe)) return;
  } finally {
    await target.deleteBucket(probe);
  }
  const problem = `${source.endpoint} and ${target.endpoint} belong to the same store, so nothing was copied`;
  throw new CopysetError('request.invalid', `${problem}. Name a node that still serves the other side`);
}

async function bucketsToCopy({ args, options }: CopyCall, source: S3Client): Promise<readonly Buckets[]> {
  const [from, to] = args;
  if (options.allBuckets) {
    if (from !== undefined) throw new CopysetError('request.invalid', '--all-buckets needs no arguments');
    return (await source.listBuckets()).map(({ name }) => ({ from: parseS3Location(name), to: parseS3Location(name) }));
  }
  if (from !== undefined && to !== undefined) return [{ from: parseS3Location(from), to: parseS3Location(to) }];
  const example = 's3://photos s3://photos';
  throw new CopysetError('request.invalid', `give a source and a target, such as ${example}, or --all-buckets`);
}

type BucketCopy = S3Ends & Buckets;

export async function refuseCopyOntoItself(copy: BucketCopy): Promise<void> {
  if (overlaps(copy.from, copy.to) && (await isSameStore(copy))) refuseOverlap(copy.from, copy.to);
}

/**
 * Whether both endpoints belong to the same store, which can have several addresses. They do if both list the same
 * object with the same modification time, because a copy of the object would have a different time.
 */
async function isSameStore({ source, target, from }: BucketCopy): Promise<boolean> {
  if (isSameEndpoint(source.endpoint, target.endpoint)) return true;
  const folder = { bucket: from.bucket, key: prefixBelow(from.key) };
  const [one, other] = await Promise.all(
    [source, target].map((end) => firstObject(end, folder).catch(unlessMissingOrDenied)),
  );
  return one !== undefined && JSON.stringify(one) === JSON.stringify(other);
}

async function copyBucket(call: CopyCall, context: CommandContext, copy: BucketCopy): Promise<ExitCode> {
  const { dryRun, currentOnly } = call.options;
  const { from, to, target } = copy;
  const versioning = currentOnly ? 'never' : await versioningOf(copy.source, from.bucket);
  const countsTags = (await copy.source.isMinio(from.bucket).catch(throwIfBug)) === true;
  const source = openS3Source(copy.source, from, { versioning, hasMd5Etags: copy.hasMd5Etags, countsTags });
  const keepsSettings = isOtherHalf(call) && (await hasBucket(target, to.bucket));
  const isWhole = from.key === '' && to.key === '';
  if (copy.isExport && !isOtherHalf(call)) await refuseToPublish(copy, isWhole);
  const targetExists = await prepareBucket(target, to, dryRun);
  using record = await ImportRecord.open(target, to, { exists: targetExists });
  const ends = { ...settingsCopy(call, copy), record, ...(keepsSettings && { keepsSettings, overwrite: false }) };
  const isLocked = await hasObjectLock(ends.from);
  const settings = isWhole ? [...(await copySettings(ends, isLocked))] : [];
  const hasPolicy = isWhole && isPolicyCopied(settings);
  if (!keepsSettings) settings.push(...(await requireDenials(ends, { from, to, hasPolicy, isForced: isForced(call) })));
  const needsVersions = targetExists && (versioning === 'Enabled' || versioning === 'Suspended');
  const enabled = needsVersions ? await enableVersioning(ends, { wanted: versioning, isWhole }) : undefined;
  settings.push(...(enabled?.results ?? []));
  const keepsVersions = versioning === 'Enabled' && !enabled?.isTemporary;
  const { locks, result } = isLocked ? await prepareLocks(copy, ends, keepsVersions) : {};
  if (result !== undefined) settings.push(result);
  if (result?.result === 'not copied' && !currentOnly) {
    await enabled?.finish();
    const problem = `${printS3Location(from)} has object lock, so no object was copied; ${result.reason}`;
    const hint = '--current-only copies the current objects without their locks';
    throw new CopysetError('conflict', problem, { details: { hint } });
  }
  const { results, retention } = await prepareDefaultRetention(ends, { mayRemove: isLocked === true && isWhole });
  settings.push(...results);
  const lastSettings = async (isComplete: boolean) =>
    isLocked && isWhole ? await copyAfterLocks(ends, isComplete && locks !== undefined) : [];
  const targetState = await stateOf(target, to, targetExists);
  const objects = {
    source,
    target,
    to,
    targetState,
    record,
    settings,
    locks,
    lastSettings,
    defaultRetention: retention,
  };
  const exitCode = await copyObjects(call, context, objects);
  await enabled?.finish();
  return exitCode;
}

/** Turns object lock on in the target of a locked bucket. Without `locks`, the result says why that is impossible. */
async function prepareLocks(
  { source, from, to }: BucketCopy,
  ends: SettingsCopy,
  keepsVersions: boolean,
): Promise<{ readonly locks?: Locks; readonly result?: SettingResult }> {
  const setting = 'object lock';
  const refuse = (why: string) =>
    ({
      result: { setting, result: 'not copied', reason: `retention and legal holds are not copied: ${why}` },
    }) as const;
  if (!keepsVersions) return refuse('locks need versioning in the target, and an import without --current-only');
  const read = lockReader(source, from);
  const isOn = await hasObjectLock(ends.to);
  if (isOn) return { locks: { read, isOnInTarget: true } };
  if (isOn === undefined) return refuse('use a key that may read the object lock configuration of the target');
  if (to.key !== '') return refuse(`turn object lock on in ${to.bucket} first, which affects the whole bucket`);
  const refusal = await enableObjectLock(ends);
  if (refusal !== undefined) return refuse(refusal);
  const result = { setting, result: 'copied', reason: 'it cannot be turned off again' } as const;
  return { locks: { read, isOnInTarget: !ends.dryRun }, result };
}

export type ObjectsCopy = {
  readonly source: ImportSource;
  readonly target: Connection;
  readonly to: S3Location;
  readonly targetState: ImportJob['targetState'];
  readonly record?: ImportRecord;
  readonly settings: readonly SettingResult[];
  readonly locks?: Locks | undefined;
  readonly defaultRetention?: ImportJob['defaultRetention'];
  /** Copies the settings that follow the objects. `isComplete` says that no object has failed. */
  readonly lastSettings?: (isComplete: boolean) => Promise<readonly SettingResult[]>;
  /** `lost` aborts if the lock of the cache is lost. */
  readonly cache?: Cache & { readonly lost: AbortSignal | undefined };
};

/** After any of these, a cache differs from the listing of its source. */
const differences: readonly FindingKind[] = [
  'conflict',
  'foreign',
  'gone',
  'unlisted',
  'addedMeanwhile',
  'changedMeanwhile',
  'deletedMeanwhile',
];

/** Copies the objects and prints the report. */
export async function copyObjects(call: CopyCall, context: CommandContext, copy: ObjectsCopy): Promise<ExitCode> {
  const options = { ...call.options, isOtherHalf: isOtherHalf(call), isForced: isForced(call) };
  const progress = new TransferProgress(context, systemClock);
  const findings = new Findings(context);
  const transfer = contextOf(options, copy.target, progress);
  const encrypted = options.plainText ? undefined : new EncryptedCopies(copy.target);
  await using listing = await createListingFile();
  const listedAt = new Date(systemClock.wallMs()).toISOString();
  const saveRecord = async () => (options.dryRun ? undefined : await copy.record?.save());
  try {
    await importObjects({ ...copy, target: copy.to, options, transfer, encrypted, progress, findings }, listing);
  } catch (error) {
    // The first error says more, and the next import records the copies that it finds.
    await saveRecord().catch(throwIfBug);
    throw error;
  }
  await saveRecord();
  progress.clear();
  const ends = { from: copy.source.urlOf(''), to: printS3Location(copy.to), bytesReadTwice: findings.bytesReadTwice };
  const lastSettings = (await copy.lastSettings?.(progress.failed === 0)) ?? [];
  await saveRecord();
  const record = copy.record?.deniedUrl;
  if (record !== undefined) {
    const message =
      'this key may not read and write it, so the next import may bring back what is deleted in the target';
    progress.fail({ from: record, to: record, bytes: 0 }, { code: 'access.denied', message });
  }
  const settings = [...copy.settings, ...lastSettings, ...deniedResults([...copy.source.denied])];
  if (copy.cache?.lost?.aborted) throw new CopysetError('conflict', 'the import has lost its lock; run it again');
  const fatal: readonly FindingKind[] = copy.cache ? differences : ['conflict', 'newer', 'otherTags'];
  const isMet = progress.failed === 0 && fatal.every((kind) => findings.count(kind) === 0);
  const verdict = copy.cache && !options.dryRun && (isMet ? { asOf: listedAt } : { state: 'failed' as const });
  report(context, { ...ends, dryRun: options.dryRun, ...verdict }, { progress, findings, settings });
  return isMet ? exitCodes.ok : exitCodes.notMet;
}

export async function stateOf(
  client: S3Client,
  { bucket }: S3Location,
  exists: boolean,
): Promise<ImportJob['targetState']> {
  if (!exists) return 'missing';
  return ((await versioningOf(client, bucket)) ?? 'never') === 'never' ? 'without versions' : 'with versions';
}

/** Creates the bucket if it is missing, except in a dry run. Returns whether the bucket exists now. */
export async function prepareBucket(client: S3Client, { bucket }: S3Location, dryRun: boolean): Promise<boolean> {
  if (await hasBucket(client, bucket)) return true;
  if (!dryRun) await client.createBucket(bucket);
  return !dryRun;
}

async function hasBucket(client: S3Client, bucket: string): Promise<boolean> {
  try {
    await client.headBucket(bucket);
    return true;
  } catch (error) {
    // An access key that is restricted to a prefix can neither check nor create the bucket, so assume that it exists.
    if (isDenied(error)) return true;
    if (!isCopysetError(error, 'not_found')) throw error;
    return false;
  }
}

function settingsCopy({ options }: CopyCall, { source, target, from, to, isExport }: BucketCopy) {
  const identity = JSON.stringify([source.endpoint, from.bucket, target.endpoint]);
  const name = `${to.bucket}-${createHash('sha256').update(identity).digest('hex').slice(0, 8)}`;
  return {
    from: { client: source, bucket: from.bucket },
    to: { client: target, bucket: to.bucket },
    directory: join(options.stateDir ?? defaultStateDirectory(), 'imports', name),
    overwrite: options.overwrite,
    isExport,
    dryRun: options.dryRun,
  };
}

type Ends = {
  readonly from: string;
  readonly to: string;
  readonly dryRun: boolean;
  readonly bytesReadTwice?: number;
  /** When the listing of the source began. A cache that differs from that listing has `state` instead. */
  readonly asOf?: string;
  readonly state?: 'failed';
};
export type Results = {
  readonly progress: TransferProgress;
  readonly findings: Findings;
  readonly settings: readonly SettingResult[];
};

export function report({ output }: CommandContext, ends: Ends, { progress, findings, settings }: Results): void {
  const { copied, copiedBytes, unchanged, failed } = progress.totals;
  const value = { ...ends, ...progress.totals, ...findings.counts(), retainedUntil: findings.retainedUntil, settings };
  output.value({ state: failed === 0 ? 'done' : 'failed', ...value }, () => {
    const amount = `${printCount(copied)} ${ends.dryRun ? 'to copy' : 'copied'} (${printBytes(copiedBytes)})`;
    const failures = failed === 0 ? '' : `, ${printCount(failed)} failed`;
    const notes = settings.map(
      ({ setting, result, reason }) => `  ${setting}: ${result}${reason ? `: ${reason}` : ''}\n`,
    );
    if (ends.asOf !== undefined) notes.push(`  The copy equals the source as of ${ends.asOf}.\n`);
    if (ends.state === 'failed') notes.push('  The copy differs from the source.\n');
    const summary = `${ends.from} to ${ends.to}: ${amount}, ${printCount(unchanged)} unchanged${failures}`;
    const isEmpty = copied + unchanged + failed + findings.count('conflict') === 0;
    return `${summary}${isEmpty ? '; the source is empty' : ''}\n${findings.describe()}${notes.join('')}`;
  });
}
