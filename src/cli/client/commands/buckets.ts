import { bytes, readValue } from '../../../base/config/value.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../base/errors.ts';
import { counted } from '../../../base/text/counted.ts';
import { type Command, exitCodes } from '../../../clients/terminal/command.ts';
import { describeFork } from '../../../clients/terminal/describe-fork.ts';
import { type Column, type Output, printBytes, printCount } from '../../../clients/terminal/print.ts';
import { describeMissing } from '../../../contracts/admin/backup-service.ts';
import type {
  BucketService,
  BucketSettings,
  BucketStatus,
  PlacementProgress,
  UsableSpace,
} from '../../../contracts/admin/contract.ts';
import { isRemovedWhole } from '../../../contracts/admin/fork-service.ts';
import { coldClass } from '../../../contracts/s3/storage-class.ts';
import { connectS3, endpointOptionNames } from '../../common/connect-s3.ts';
import { followProgress } from '../../common/progress.ts';
import { withHint } from '../../common/report-error.ts';
import { parseBucket } from '../../common/s3-location.ts';
import { readVersioning, setVersioning } from '../import/s3-objects.ts';
import type { Values } from '../options/table.ts';
import { defineCommand } from '../options/table.ts';
import { bucketFork } from './fork.ts';
import { replicationCommands } from './replication.ts';

const sizePrefixes = { exact: '', earlier: '~', 'at least': '>' } as const;
const explanations = {
  earlier: '~ marks the size at an earlier count. `copyset du s3://BUCKET` counts a large bucket now.',
  'at least': '> marks a bucket that is too large to count here. `copyset du s3://BUCKET` counts it.',
} as const;

function printQuota({ quotaBytes, pendingQuotaBytes }: BucketStatus): string {
  if (pendingQuotaBytes !== undefined) return `${printBytes(pendingQuotaBytes)} (pending)`;
  return quotaBytes === undefined ? '' : printBytes(quotaBytes);
}

const bucketColumns: readonly Column<BucketStatus>[] = [
  { head: 'BUCKET', cell: ({ name }) => name },
  { head: 'COPIES', cell: ({ copies, erasure }) => erasure ?? String(copies), right: true },
  { head: 'PLACEMENT', cell: ({ placement }) => placement },
  { head: 'WRITE QUORUM', cell: ({ writeQuorum, erasure }) => (erasure ? '-' : String(writeQuorum)), right: true },
  { head: 'BLOCK', cell: ({ blockBytes }) => printBytes(blockBytes), right: true },
  { head: 'MD5 ETAGS', cell: ({ md5Etags }) => (md5Etags ? 'on' : 'off') },
  { head: 'OBJECTS', cell: ({ objects = 0, sizeIs }) => sizePrefixes[sizeIs] + printCount(objects), right: true },
  { head: 'USED', cell: ({ usedBytes = 0, sizeIs }) => sizePrefixes[sizeIs] + printBytes(usedBytes), right: true },
  { head: 'QUOTA', cell: printQuota, right: true },
  { head: 'CREATED', cell: ({ createdAtMs }) => new Date(createdAtMs).toISOString().slice(0, 10) },
];

/** Each of these columns is shown only if a bucket has a value for it. */
const optionalColumns: readonly Column<BucketStatus>[] = [
  { head: 'COLD COPIES', cell: ({ cold }) => cold?.erasure ?? String(cold?.copies ?? ''), right: true },
  { head: 'COLD PLACEMENT', cell: ({ cold }) => cold?.placement ?? '' },
  { head: 'ORDINARY', cell: (bucket) => printPart(bucket, ordinaryBytesOf(bucket)), right: true },
  { head: 'COLD', cell: (bucket) => printPart(bucket, bucket.cold?.usedBytes), right: true },
  { head: 'TO BE MOVED', cell: (bucket) => printPart(bucket, bucket.cold?.waitingBytes || undefined), right: true },
  { head: 'ENCRYPTION', cell: ({ encryption = '' }) => encryption.toUpperCase() },
  { head: 'OBJECT LOCK', cell: describeObjectLock },
  { head: 'HOME', cell: ({ sites = [] }) => sites[0] ?? '' },
  { head: 'REPLICATED TO', cell: ({ sites = [] }) => sites.slice(1).join(', ') },
  { head: 'ORIGIN', cell: describeOrigin },
  { head: 'RESTORE', cell: ({ incompleteRestore }) => (incompleteRestore ? describeMissing(incompleteRestore) : '') },
];

function ordinaryBytesOf({ usedBytes = 0, cold }: BucketStatus): number | undefined {
  return cold?.usedBytes === undefined ? undefined : Math.max(0, usedBytes - cold.usedBytes);
}

function printPart({ sizeIs }: BucketStatus, partBytes: number | undefined): string {
  return partBytes === undefined ? '' : sizePrefixes[sizeIs] + printBytes(partBytes);
}

function describeOrigin({ fork }: BucketStatus): string {
  if (fork === undefined) return '';
  return `${describeFork(fork)}${fork.atMs === undefined ? ' (being filled or removed)' : ''}`;
}

function describeObjectLock({ objectLock }: BucketStatus): string {
  if (objectLock?.defaultRetention === undefined) return objectLock === undefined ? '' : 'on';
  const { mode, days = 0, years } = objectLock.defaultRetention;
  return `${mode.toLowerCase()}, ${years === undefined ? counted(days, 'day') : counted(years, 'year')}`;
}

function printBuckets(output: Output, buckets: readonly BucketStatus[]): void {
  const used = optionalColumns.filter(({ cell }) => buckets.some((bucket) => cell(bucket) !== ''));
  output.rows(buckets, [...bucketColumns, ...used]);
  if (output.lines) return;
  if (buckets.length === 0) output.note('There are no buckets yet. `copyset mb s3://NAME` creates one.');
  for (const kind of new Set(buckets.map(({ sizeIs }) => sizeIs)))
    if (kind !== 'exact') output.note(explanations[kind]);
}

function noteUsableSpace(output: Output, { usableBytes }: UsableSpace): void {
  if (usableBytes === undefined || output.lines) return;
  output.note(`With this code, the disks have room for about ${printBytes(usableBytes)} of data.`);
}

async function* withNotes(job: AsyncIterable<PlacementProgress>, output: Output): AsyncGenerator<PlacementProgress> {
  let isFirst = true;
  for await (const progress of job) {
    if (isFirst) noteUsableSpace(output, progress);
    isFirst = false;
    yield progress;
  }
}

const bucketLs = defineCommand({
  name: 'bucket ls',
  text: 'list the buckets with their settings, size and quota',
  arguments: [],
  options: ['dir', 'json'],
  run: async ({ options }, { connect, output }) => {
    printBuckets(output, await connect(options.dir).listBuckets({}));
    return exitCodes.ok;
  },
});

const bucketCreate = defineCommand({
  name: 'bucket create',
  text: 'create a bucket',
  arguments: [{ name: 'bucket', text: 'name of the bucket' }],
  options: ['copies', 'erasure', 'writeQuorum', 'bucketBlockBytes', 'md5Etags', 'expireDays', 'dir', 'json'],
  run: async (call, { connect, output }) => {
    const { dir, expireDays, copies, erasure } = call.options;
    const input = {
      bucket: parseBucket(call.args[0] ?? ''),
      ...(copies && { copies }),
      erasure,
      expireDays,
      ...settingsOf(call.options),
    };
    const created = await connect(dir).createBucket(input);
    printBuckets(output, [created]);
    noteUsableSpace(output, created);
    return exitCodes.ok;
  },
});

const bucketSet = defineCommand({
  name: 'bucket set',
  text: 'change the write quorum, the block size or the ETags of future writes; `bucket placement` changes the copies',
  arguments: [{ name: 'bucket', text: 'name of the bucket' }],
  options: ['writeQuorum', 'bucketBlockBytes', 'md5Etags', 'acceptMissing', 'force', 'dir', 'json'],
  run: async (call, { connect, output }) => {
    const settings = settingsOf(call.options);
    const { dir, force, acceptMissing } = call.options;
    if (Object.keys(settings).length === 0 && !acceptMissing)
      throw new CopysetError('request.invalid', 'nothing to change: use --write-quorum, --block-bytes or --md5-etags');
    const flags = { ...(force && { force }), ...(acceptMissing && { acceptMissing }) };
    const input = { bucket: parseBucket(call.args[0] ?? ''), ...settings, ...flags };
    printBuckets(output, [await connect(dir).setBucket(input)]);
    return exitCodes.ok;
  },
});

const bucketPlacement = defineCommand({
  name: 'bucket placement',
  text: 'show or change the copies or the erasure code, and the kinds of volumes; objects move while in use',
  arguments: [
    { name: 'bucket', text: 'name of the bucket' },
    {
      name: 'rule',
      text:
        'copies by kind, such as hdfs=1 or nvme=2,s3=1 (others go elsewhere); one kind for a code; any; ' +
        'or none with --cold',
      optional: true,
    },
  ],
  options: ['copies', 'erasure', 'cold', 'force', 'dir', 'json'],
  run: async ({ args: [name = '', placement], options: { dir, copies, erasure, cold, force } }, context) => {
    const bucket = parseBucket(name);
    const service = context.connect(dir);
    if (placement === 'none' && !cold)
      throw new CopysetError(
        'request.invalid',
        'only the cold placement can be removed: add --cold, or use the rule `any` to allow all kinds of volumes',
      );
    if (cold || (placement ?? copies ?? erasure) !== undefined) {
      const job = service.placeBucket({
        bucket,
        placement,
        erasure,
        ...(copies && { copies }),
        ...(cold && { cold }),
        ...(force && { force }),
      });
      const code = await followProgress(withNotes(job, context.output), context);
      if (cold && code === exitCodes.ok && !context.output.lines) context.output.note(describeCold(bucket, placement));
      return code;
    }
    const found = await findBucket(service, bucket, { withoutCounting: false });
    if (found === undefined)
      throw new CopysetError('not_found', `bucket ${bucket} does not exist`, { details: { what: 'bucket', bucket } });
    printBuckets(context.output, [found]);
    return exitCodes.ok;
  },
});

function describeCold(bucket: string, placement: string | undefined): string {
  if (placement === 'none') return `Bucket ${bucket} has no cold placement. All its objects are in the ordinary one.`;
  return (
    `Bucket ${bucket} has a cold placement. Lifecycle rules and uploads with the storage class ${coldClass} send ` +
    'objects there, and so does `copyset checkpoint rule --cold`.'
  );
}

const bucketQuota = defineCommand({
  name: 'bucket quota',
  text: 'limit the size of a bucket, including all versions, unfinished uploads and metadata',
  arguments: [
    { name: 'bucket', text: 'name of the bucket' },
    { name: 'size', text: 'such as 500GiB or 2TB; `none` removes the limit' },
  ],
  options: ['dir', 'json'],
  run: async ({ args: [bucket = '', size = ''], options }, { connect, output }) => {
    const limit = size === 'none' ? {} : { bytes: readQuota(size) };
    printBuckets(output, [await connect(options.dir).setQuota({ bucket: parseBucket(bucket), ...limit })]);
    return exitCodes.ok;
  },
});

function readQuota(size: string): number {
  try {
    return readValue(bytes(0, 2 ** 52), size, 'the size');
  } catch (error) {
    throw withHint(toCopysetError(error), 'the size `none` removes the limit');
  }
}

const versioningStates = { on: 'Enabled', off: 'Suspended' } as const;
const versioningTexts = {
  never: 'off',
  Enabled: 'on: objects that are replaced or deleted remain as old versions',
  Suspended: 'suspended: the existing old versions remain until `copyset rm --old-versions` deletes them',
} as const;

const bucketVersioning = defineCommand({
  name: 'bucket versioning',
  text: 'show or change whether a bucket keeps the old versions of its objects',
  arguments: [
    { name: 'bucket', text: 'name of the bucket' },
    {
      name: 'state',
      text: '`on`, or `off`, which suspends versioning and keeps the existing versions',
      optional: true,
    },
  ],
  options: endpointOptionNames,
  run: async (call, context) => {
    const [name = '', state] = call.args;
    const bucket = parseBucket(name);
    if (state !== undefined && state !== 'on' && state !== 'off')
      throw new CopysetError('request.invalid', `versioning can be on or off, not "${state}"`);
    using client = await connectS3(call, context);
    if (state !== undefined) await setVersioning(client, bucket, versioningStates[state]);
    const versioning = state === undefined ? await readVersioning(client, bucket) : versioningStates[state];
    context.output.value(
      { bucket, versioning },
      () => `Versioning of s3://${bucket} is ${versioningTexts[versioning]}\n`,
    );
    return exitCodes.ok;
  },
});

const bucketRm = defineCommand({
  name: 'bucket rm',
  text: 'delete an empty bucket, or a read-only fork with its objects',
  arguments: [{ name: 'bucket', text: 'name of the bucket' }],
  options: ['force', 'dir', 'json'],
  question: ({ args: [bucket] }) => `Delete the bucket ${bucket} with its settings?`,
  previews: () => true,
  async *atStake({ args: [bucket = ''], options: { dir } }, { connect }) {
    yield (await findBucket(connect(dir), parseBucket(bucket)))?.createdAtMs;
  },
  run: async ({ args: [name = ''], options: { dir, force } }, context) => {
    const [bucket, admin] = [parseBucket(name), context.connect(dir)];
    // A key may delete an empty bucket without being allowed to list the buckets.
    const unlessDenied = (error: unknown) =>
      isCopysetError(error, 'access.denied') ? undefined : Promise.reject(error);
    const fork = (await findBucket(admin, bucket).catch(unlessDenied))?.fork;
    if (fork !== undefined && isRemovedWhole(fork)) {
      await context.confirm(`s3://${bucket} is a ${describeFork(fork)}. All its objects will be deleted with it.`);
      return await followProgress(admin.removeFork({ bucket, force }), context);
    }
    await context.confirm();
    const removed = await admin.removeBucket({ bucket });
    context.output.value(removed, () => `deleted s3://${removed.name}\n`);
    return exitCodes.ok;
  },
});

async function findBucket(
  admin: BucketService,
  name: string,
  { withoutCounting = true } = {},
): Promise<BucketStatus | undefined> {
  return (await admin.listBuckets({ prefix: name, limit: 1, withoutCounting })).find((each) => each.name === name);
}

/**
 * Returns the bucket settings that the user gave. The default of the block size option is ignored, because it is meant
 * only for `dev` and `serve`.
 */
function settingsOf(options: Values<'writeQuorum' | 'bucketBlockBytes' | 'md5Etags'>): BucketSettings {
  const { writeQuorum, bucketBlockBytes: blockBytes, md5Etags } = options;
  return {
    ...(writeQuorum && { writeQuorum }),
    ...(blockBytes && { blockBytes }),
    ...(md5Etags && { md5Etags: md5Etags === 'on' }),
  };
}

export const bucketCommands: readonly Command[] = [
  bucketCreate,
  bucketFork,
  bucketLs,
  bucketSet,
  bucketPlacement,
  bucketQuota,
  bucketVersioning,
  ...replicationCommands,
  bucketRm,
];
