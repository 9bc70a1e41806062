/** The commands for objects and local files, as in `aws s3`. `rm` has its own file. */

import { Semaphore } from '../../../base/async/semaphore.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import type { S3Client, S3ListedObject, S3ListedVersion } from '../../../clients/s3/client.ts';
import { type Command, type CommandContext, exitCodes } from '../../../clients/terminal/command.ts';
import { type Column, type Output, printBytes, printCount, printLine } from '../../../clients/terminal/print.ts';
import { isDenied, unlessDenied } from '../../../clients/transfer/denied.ts';
import { connectS3, type EndpointCall, endpointOptionNames, givenEndpoint } from '../../common/connect-s3.ts';
import { withHint } from '../../common/report-error.ts';
import {
  parseBucket,
  parseS3Location,
  prefixBelow,
  printS3Location,
  type S3Location,
} from '../../common/s3-location.ts';
import { headObject } from '../head-object.ts';
import type { Values } from '../options/table.ts';
import { defineCommand } from '../options/table.ts';
import { listExtra, runTransfers, sharedNames, transferOptionNames } from '../transfer/run-transfers.ts';
import { rm } from './rm.ts';

const ls = defineCommand({
  name: 'ls',
  text: 'list buckets, or the objects under a prefix',
  arguments: [
    { name: 'prefix', text: 's3://BUCKET or s3://BUCKET/PREFIX; by default the buckets are listed', optional: true },
  ],
  options: ['recursive', 'versions', ...endpointOptionNames],
  run: async (call, context) => {
    const { args, options } = call;
    using client = await connectS3(call, context);
    if (args[0] === undefined) await listBuckets(client, context.output);
    else {
      const location = parseS3Location(args[0]);
      const listing = listObjects(client, location, { ...options, output: context.output });
      await listing.catch((error: unknown) => suggestSlash(error, client, location));
    }
    return exitCodes.ok;
  },
});

async function listBuckets(client: S3Client, output: Output): Promise<void> {
  const buckets = await client.listBuckets();
  if (buckets.length === 0 && !output.lines)
    output.note('There are no buckets yet. `copyset mb s3://NAME` creates one.');
  for (const bucket of buckets)
    output.value(bucket, () => `${timeOf(bucket.createdAtMs)}  ${' '.repeat(9)}  s3://${bucket.name}\n`);
}

/** Prints page by page, because a listing can be larger than memory. */
async function listObjects(
  client: S3Client,
  { bucket, key }: S3Location,
  { recursive, versions, output }: Values<'recursive' | 'versions'> & { readonly output: Output },
): Promise<void> {
  const query = { prefix: key, ...(recursive ? {} : { delimiter: '/' }) };
  const pages = versions ? client.listVersions(bucket, query) : client.list(bucket, query);
  let isEmpty = true;
  for await (const { objects, commonPrefixes } of pages) {
    isEmpty &&= objects.length + commonPrefixes.length === 0;
    for (const prefix of commonPrefixes)
      output.value({ prefix }, () => `${' '.repeat(33)}${printLine(printS3Location({ bucket, key: prefix }))}\n`);
    for (const object of objects) output.value(object, () => describe(bucket, object));
  }
  if (isEmpty && !output.lines) output.note(`No object begins with ${printS3Location({ bucket, key })}.`);
}

/**
 * Rethrows the error of a listing, with a hint if adding a slash would help. A policy that restricts an access key to
 * one prefix usually allows listing `team/`, but not `team`.
 */
async function suggestSlash(error: unknown, client: S3Client, { bucket, key }: S3Location): Promise<never> {
  const prefix = prefixBelow(key);
  if (!isCopysetError(error) || !isDenied(error) || prefix === key) throw error;
  const firstPage = client.list(bucket, { prefix, delimiter: '/', pageKeys: 1 })[Symbol.asyncIterator]().next();
  if ((await firstPage.catch(unlessDenied)) === undefined) throw error;
  throw withHint(error, `add a slash: this key may run ${cmd`copyset ls ${printS3Location({ bucket, key: prefix })}`}`);
}

function describe(bucket: string, object: S3ListedObject | S3ListedVersion): string {
  const { key, bytes, modifiedAtMs } = object;
  const [isDeleteMarker, version] =
    'versionId' in object ? [object.isDeleteMarker, `  ${object.versionId}`] : [false, ''];
  const size = isDeleteMarker ? 'deleted' : printBytes(bytes);
  return `${timeOf(modifiedAtMs)}  ${size.padStart(9)}  ${printLine(printS3Location({ bucket, key }))}${version}\n`;
}

/** Formats a time, such as `2026-11-28T16:40:01Z`. */
function timeOf(ms: number): string {
  return new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z');
}

const bucketArgument = { name: 'bucket', text: 's3://BUCKET' };

const mb = defineCommand({
  name: 'mb',
  text: 'create a bucket at any endpoint; `bucket create` also sets the number of copies',
  arguments: [bucketArgument],
  options: endpointOptionNames,
  run: async (call, context) => {
    const bucket = parseBucket(call.args[0] ?? '');
    using client = await connectS3(call, context);
    // CreateBucket also succeeds for an existing bucket, so HeadBucket comes first. If HeadBucket fails for some other
    // reason, CreateBucket reports that problem.
    const existed = await client.headBucket(bucket).then(
      () => true,
      () => false,
    );
    if (!existed) await client.createBucket(bucket);
    const url = `s3://${bucket}`;
    context.output.value({ bucket, created: !existed }, () =>
      existed ? `${url} exists already\n` : `created ${url}\n`,
    );
    return exitCodes.ok;
  },
});

const rb = defineCommand({
  name: 'rb',
  text: 'delete an empty bucket at any endpoint',
  arguments: [bucketArgument],
  options: endpointOptionNames,
  question: ({ args: [bucket] }) => `Delete the bucket ${bucket} with its settings?`,
  async *atStake(call, context) {
    using client = await connectS3(call, context);
    yield (await client.listBuckets()).find(({ name }) => name === parseBucket(call.args[0] ?? ''));
  },
  run: async (call, context) => {
    const bucket = parseBucket(call.args[0] ?? '');
    using client = await connectS3(call, context);
    await client.deleteBucket(bucket).catch((cause: unknown) => {
      if (!isCopysetError(cause, 'not_empty')) throw cause;
      const advice = `${cmd`copyset rm -r --versions s3://${bucket}`} deletes its objects for good`;
      throw new CopysetError('not_empty', `s3://${bucket} is not empty; ${advice}`, { cause });
    });
    context.output.value({ deleted: `s3://${bucket}` }, () => `deleted s3://${bucket}\n`);
    return exitCodes.ok;
  },
});

/** The arguments of `cp` and `mv`. */
const fromAndTo = [
  { name: 'from', text: "s3://BUCKET/KEY or a local path; for several, use -r --exclude '*' --include PATTERN" },
  {
    name: 'to',
    text: 's3://BUCKET/KEY or a local path; a directory, or a key that ends with a slash, keeps the name',
  },
] as const;

const cp = defineCommand({
  name: 'cp',
  text: 'copy files to a bucket, objects to files, or objects to other objects; -r copies only what changed',
  arguments: [
    { name: 'from', text: `hf://[datasets/]NAMESPACE/NAME[@REVISION][/PATH], ${fromAndTo[0].text}` },
    fromAndTo[1],
  ],
  options: [...transferOptionNames, 'versionId', 'force', 'dryRun', 'exclude', 'include'],
  run: async (call, context) =>
    call.args[0]?.startsWith('hf://')
      ? (await import('../hub/copy-from-hub.ts')).copyFromHub(call, context)
      : runTransfers(call, context, call.options),
});

const sync = defineCommand({
  name: 'sync',
  text: 'make a directory or prefix equal to another one: copy what differs in size or checksum',
  arguments: [
    { name: 'from', text: 's3://BUCKET/PREFIX or a local directory' },
    { name: 'to', text: 's3://BUCKET/PREFIX or a local directory' },
  ],
  options: [...sharedNames, 'delete', 'force', 'dryRun', 'exclude', 'include'],
  question: ({ args: [from, to], options }) => options.delete && `Delete everything in ${to} that is not in ${from}?`,
  atStake: listExtra,
  deletesLate: true,
  run: (call, context) => runTransfers(call, context, { ...call.options, recursive: true }),
});

const mv = defineCommand({
  name: 'mv',
  text: 'copy like `cp`, and delete each source when its copy is complete',
  arguments: fromAndTo,
  options: [...transferOptionNames, 'force', 'dryRun', 'exclude', 'include'],
  run: (call, context) => runTransfers(call, context, { ...call.options, move: true }),
});

/** The reader is usually slower than a few connections. */
const catPieces = 4;

const cat = defineCommand({
  name: 'cat',
  text: 'write the content of an object to standard output',
  arguments: [{ name: 'object', text: 's3://BUCKET/KEY' }],
  options: ['versionId', ...endpointOptionNames],
  run: async (call, context) => {
    const source = parseS3Location(call.args[0] ?? '');
    if (source.key === '') throw new CopysetError('request.invalid', 'the key is missing; expected s3://BUCKET/KEY');
    using client = await connectS3(call, context);
    const { versionId } = call.options;
    const version = versionId === undefined ? {} : { versionId };
    const info = await headObject(client, source, version);
    const { readPieces } = await import('../transfer/read-pieces.ts');
    const pieces = new Semaphore('pieces of the object', catPieces, catPieces);
    await readPieces({ source, versionId, info, from: 0 }, context.terminal.outBytes, { client, pieces });
    return exitCodes.ok;
  },
});

type Usage = {
  readonly where: string;
  readonly objects: number;
  readonly bytes: number;
  /** The size of the objects' blocks, each counted once. Undefined unless the admin API of the store tells it. */
  readonly distinctBytes?: number;
  readonly isEstimate?: true;
  /** The number of unfinished uploads, or undefined if the access key is not allowed to list them. */
  readonly uploads?: number;
  readonly uploadBytes?: number;
};

const sizeColumns: readonly Column<Usage>[] = [
  { head: 'OBJECTS', cell: ({ objects }) => printCount(objects), right: true },
  { head: 'BYTES', cell: ({ bytes }) => printBytes(bytes), right: true },
];

const sharingColumns: readonly Column<Usage>[] = [
  {
    head: 'DISTINCT',
    cell: ({ distinctBytes, isEstimate }) =>
      distinctBytes === undefined ? '' : `${isEstimate ? 'about ' : ''}${printBytes(distinctBytes)}`,
    right: true,
  },
  {
    head: 'SAVED',
    cell: ({ bytes, distinctBytes }) =>
      distinctBytes === undefined ? '' : `${Math.floor((100 * (bytes - distinctBytes)) / Math.max(1, bytes))} %`,
    right: true,
  },
];

const otherColumns: readonly Column<Usage>[] = [
  {
    head: 'UNFINISHED UPLOADS',
    cell: ({ uploads }) => (uploads === undefined ? 'not allowed' : printCount(uploads)),
    right: true,
  },
  {
    head: 'THEIR BYTES',
    cell: ({ uploadBytes }) => (uploadBytes === undefined ? '' : printBytes(uploadBytes)),
    right: true,
  },
  { head: 'WHERE', cell: ({ where }) => where },
];

const du = defineCommand({
  name: 'du',
  text: 'show the total size of objects and unfinished uploads, and what shared data saves',
  arguments: [{ name: 'prefix', text: 's3://BUCKET or s3://BUCKET/PREFIX; by default all buckets', optional: true }],
  options: endpointOptionNames,
  run: async (call, context) => {
    using client = await connectS3(call, context);
    const named = call.args[0] === undefined ? undefined : parseS3Location(call.args[0]);
    const locations = named
      ? [{ bucket: named.bucket, key: prefixBelow(named.key) }]
      : (await client.listBuckets()).map(({ name }) => ({ bucket: name, key: '' }));
    const usages: Usage[] = [];
    for (const location of locations)
      usages.push(await withSharing(await usageOf(client, location), location, call, context));
    const hasSharing = usages.some(({ distinctBytes }) => distinctBytes !== undefined);
    context.output.rows(usages, [...sizeColumns, ...(hasSharing ? sharingColumns : []), ...otherColumns]);
    return exitCodes.ok;
  },
});

type BucketPrefix = { readonly bucket: string; readonly key: string };

async function usageOf(client: S3Client, location: BucketPrefix): Promise<Usage> {
  let [objects, bytes] = [0, 0];
  for await (const page of client.list(location.bucket, { prefix: location.key })) {
    objects += page.objects.length;
    for (const object of page.objects) bytes += object.bytes;
  }
  return {
    where: printS3Location(location),
    objects,
    bytes,
    ...(await uploadsOf(client, location).catch(unlessDenied)),
  };
}

/** Adds what only the admin API knows. The usage stays as it is for other services, and without the permission. */
async function withSharing(usage: Usage, { bucket, key }: BucketPrefix, call: EndpointCall, context: CommandContext) {
  try {
    const sharing = await context.connect(call.options.dir).measureSharing({ bucket, prefix: key });
    // An endpoint that the user has named may belong to another store than the admin API does.
    const isSame = sharing.objects === usage.objects && sharing.bytes === usage.bytes;
    if (!isSame && givenEndpoint(call, context) !== undefined) return usage;
    const distinctBytes = Math.max(0, usage.bytes - (sharing.bytes - sharing.distinctBytes));
    return { ...usage, distinctBytes, ...(sharing.isEstimate && { isEstimate: true as const }) };
  } catch (error) {
    throwIfBug(error);
    return usage;
  }
}

async function uploadsOf(client: S3Client, { bucket, key: prefix }: BucketPrefix) {
  let [uploads, uploadBytes] = [0, 0];
  for await (const page of client.listUploads(bucket, { prefix })) {
    for (const { key, uploadId } of page) {
      uploads += 1;
      for await (const parts of client.listParts({ bucket, key, uploadId }))
        for (const part of parts) uploadBytes += part.bytes;
    }
  }
  return { uploads, uploadBytes };
}

export const s3Commands: readonly Command[] = [mb, rb, ls, cp, sync, mv, cat, rm, du];
