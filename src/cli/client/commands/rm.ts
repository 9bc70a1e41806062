/** `rm` deletes objects, or their versions. */

import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import type { S3Client } from '../../../clients/s3/client.ts';
import { type CommandContext, type ExitCode, exitCodes } from '../../../clients/terminal/command.ts';
import { printBytes } from '../../../clients/terminal/print.ts';
import { unlessDenied } from '../../../clients/transfer/denied.ts';
import { DeleteOrder, lastFileStays } from '../../../contracts/checkpoints/last-files/delete-order.ts';
import type { ConfirmedObjects, ListedTarget } from '../../common/confirmed-objects.ts';
import { connectS3, endpointOptionNames } from '../../common/connect-s3.ts';
import { parentOf, parseS3Location, prefixBelow, printS3Location, type S3Location } from '../../common/s3-location.ts';
import { headObject } from '../head-object.ts';
import { objectsWithVersions } from '../import/s3-objects.ts';
import type { Values } from '../options/table.ts';
import { type Call, defineCommand } from '../options/table.ts';

type ChoiceName = 'recursive' | 'versions' | 'oldVersions' | 'versionId';
type Choice = Values<ChoiceName>;

export const rm = defineCommand({
  name: 'rm',
  text: 'delete an object; -r counts all objects under a prefix, and deletes them if you confirm',
  arguments: [{ name: 'object', text: 's3://BUCKET/KEY, or s3://BUCKET/PREFIX with --recursive' }],
  options: ['recursive', 'yes', 'versions', 'oldVersions', 'versionId', ...endpointOptionNames],
  question: ({ args: [object], options: { recursive, versions, oldVersions, versionId } }) => {
    if (recursive) return 'Delete them?';
    if (versionId !== undefined) return `Delete version ${versionId} of ${object} for good?`;
    return (versions || oldVersions) && `Delete all ${versions ? '' : 'old '}versions of ${object} for good?`;
  },
  previews: ({ options }) => options.recursive,
  async *atStake(call, context) {
    // With --recursive, the command leaves out what has changed. No version but `null` can be replaced.
    const { recursive, versionId = 'null' } = call.options;
    if (recursive || versionId !== 'null') return;
    using client = await connectS3(call, context);
    yield* versionsOf(client, { ...call.options, ...parseS3Location(call.args[0] ?? '') });
  },
  run: async (call, context) => {
    const { args, options } = call;
    const { recursive, versions, oldVersions, yes } = options;
    const target = parseS3Location(args[0] ?? '');
    checkChoice(target, call);
    using client = await connectS3(call, context);
    if (!recursive && !versions && !oldVersions) return await removeOne(client, target, options, context);
    const selection = { ...options, bucket: target.bucket, key: recursive ? prefixBelow(target.key) : target.key };
    if (!recursive || yes) return await removeAll(client, selection, context);
    using confirmed = new (await import('../../common/confirmed-objects.ts')).ConfirmedObjects();
    if (!(await confirmPlan(client, { ...selection, confirmed }, context))) return exitCodes.notMet;
    return await removeAll(client, { ...selection, confirmed }, context);
  },
});

function checkChoice(target: S3Location, { args, options }: Call<ChoiceName>): void {
  const { recursive, versions, oldVersions, versionId } = options;
  if (target.key === '' && !recursive) {
    const problem = args[0]?.startsWith('s3://')
      ? `${printS3Location(target)} has no key; use -r to delete all objects of the bucket`
      : `"${args[0]}" is not an object; expected s3://BUCKET/KEY. \`copyset rm\` does not delete local files`;
    throw new CopysetError('request.invalid', problem);
  }
  if (versions && oldVersions)
    throw new CopysetError('request.invalid', 'use either --versions or --old-versions, not both');
  if (versionId !== undefined && (recursive || versions || oldVersions))
    throw new CopysetError(
      'request.invalid',
      '--version-id deletes one version of one object; it cannot be used with -r, --versions or --old-versions',
    );
}

async function removeOne(
  client: S3Client,
  target: S3Location,
  { versionId }: Choice,
  { output }: CommandContext,
): Promise<ExitCode> {
  const version = versionId === undefined ? {} : { versionId };
  await headObject(client, target, { ...version, advice: 'use -r' })
    .catch(unlessDeleteMarker)
    .catch(unlessDenied);
  await client.delete(target, version);
  const name = versionId === undefined ? printS3Location(target) : `version ${versionId} of ${printS3Location(target)}`;
  output.value({ deleted: printS3Location(target), ...version }, () => `deleted ${name}\n`);
  return exitCodes.ok;
}

/** Ignores the error that HEAD returns for a delete marker, which can be deleted although it cannot be read. */
function unlessDeleteMarker(error: unknown): undefined {
  if (!isCopysetError(error) || error.details.status !== 405) throw error;
  return undefined;
}

/** The objects to delete. With --recursive, `key` is a prefix. `confirmed` is set if the command has a preview. */
type Selection = Choice & { readonly bucket: string; readonly key: string; readonly confirmed?: ConfirmedObjects };

/** Shows what would be deleted, and returns whether the user has agreed to it. */
async function confirmPlan(
  client: S3Client,
  selection: Selection,
  { output, confirm }: CommandContext,
): Promise<boolean> {
  let [found, bytes] = [0, 0];
  for await (const batch of batchesOf(client, selection)) {
    selection.confirmed?.add(batch);
    found += batch.length;
    for (const each of batch) bytes += each.bytes;
  }
  const text = `This would delete ${describe(found, selection)} (${printBytes(bytes)})`;
  if (found > 0 && (await confirm(`${text}.`))) return true;
  output.value({ wouldDelete: found, bytes, below: printS3Location(selection) }, () =>
    found === 0 ? `There are ${describe(0, selection)}.\n` : `${text}. Add --yes to delete them.\n`,
  );
  return false;
}

/**
 * A confirmed object can still be overwritten after it was listed again, so its delete names its ETag. If the endpoint
 * cannot decide such deletes, the command starts over without them, because the retries have left its listing stale.
 */
async function removeAll(
  client: S3Client,
  selection: Selection,
  context: CommandContext,
  { deleted, triesEtags } = { deleted: 0, triesEtags: true },
): Promise<ExitCode> {
  const { output } = context;
  const { bucket, confirmed, versions, oldVersions } = selection;
  const namesEtags = triesEtags && confirmed !== undefined && !versions && !oldVersions;
  let [failed, kept] = [0, 0];
  const order = new DeleteOrder();
  for await (const listed of order.batches(batchesOf(client, selection))) {
    const agreed = new Set(confirmed?.among(listed) ?? listed);
    kept += listed.length - agreed.size;
    for (const each of listed) if (!agreed.has(each)) order.stays(each.key);
    const isNeeded = ({ key }: ListedTarget) => !oldVersions && order.isNeeded(key);
    const { needed = [], batch = [] } = Object.groupBy(agreed, (each) => (isNeeded(each) ? 'needed' : 'batch'));
    for (const { key } of needed) output.note(`${printS3Location({ bucket, key })}: ${lastFileStays}`);
    const left = await (namesEtags ? removeUnchanged(client, bucket, batch) : client.deleteObjects(bucket, batch));
    if (left === undefined) return await removeAll(client, selection, context, { deleted, triesEtags: false });
    for (const { key, error } of left) output.note(`${printS3Location({ ...selection, key })}: ${error.message}`);
    deleted += batch.length - left.length;
    failed += left.length + needed.length;
    for (const { key } of left) order.stays(key);
    output.progress(`deleted ${describe(deleted, selection)}`);
  }
  output.progress('');
  const below = printS3Location(selection);
  if (kept > 0) output.note(`Kept ${describe(kept, selection)} that the question did not include.`);
  else if (deleted + failed === 0)
    output.note(`Nothing matched; ${cmd`copyset ls ${printS3Location(parentOf(selection))}`} shows what is there.`);
  output.value({ deleted, failed, below }, () => `deleted ${describe(deleted, selection)}\n`);
  return failed + kept === 0 ? exitCodes.ok : exitCodes.notMet;
}

/** Resolves with the failures, or with undefined if the endpoint has refused the whole request. */
async function removeUnchanged(client: S3Client, bucket: string, batch: readonly ListedTarget[]) {
  const conditional = batch.map(({ key, etag }) => ({ key, ifMatch: etag }));
  const failures = await client.deleteObjects(bucket, conditional).catch((error: unknown) => {
    // In a multi-primary bucket, a condition needs the home site, which may be down.
    if (isCopysetError(error) && (refusesCondition(error) || error.details.s3 === 'ServiceUnavailable'))
      return undefined;
    throw error;
  });
  if (failures === undefined) return undefined;
  const refused = failures.filter(({ error }) => refusesCondition(error));
  const others = failures.filter(({ error }) => !refusesCondition(error) && error.details.s3 !== 'NoSuchKey');
  return [...others, ...(await client.deleteObjects(bucket, refused))];
}

/** A condition needs the permission to read, and some services do not support it. */
function refusesCondition(error: CopysetError): boolean {
  return ['AccessDenied', 'NotImplemented', 'MalformedXML'].includes(String(error.details.s3));
}

/** Describes a number of selected objects or versions, such as `1,234 versions under s3://models/llama/`. */
function describe(count: number, selection: Selection): string {
  const { recursive, versions, oldVersions } = selection;
  const what = versions || oldVersions ? 'version' : 'object';
  return `${counted(count, what)} ${recursive ? 'under' : 'of'} ${printS3Location(selection)}`;
}

/** The maximum number of objects that one request can delete. */
const batchSize = 1000;

async function* batchesOf(client: S3Client, selection: Selection): AsyncGenerator<readonly ListedTarget[]> {
  const { bucket, key, versions, oldVersions } = selection;
  if (!versions && !oldVersions) {
    for await (const { objects } of client.list(bucket, { prefix: key })) if (objects.length > 0) yield objects;
    return;
  }
  let batch: ListedTarget[] = [];
  for await (const version of versionsOf(client, selection)) {
    batch.push(version);
    if (batch.length < batchSize) continue;
    yield batch;
    batch = [];
  }
  if (batch.length > 0) yield batch;
}

/**
 * Yields the versions to delete, oldest first for each object. In this order, an interrupted command cannot make a
 * deleted object reappear.
 */
async function* versionsOf(
  client: S3Client,
  { bucket, key: prefix, recursive, oldVersions }: Selection,
): AsyncGenerator<ListedTarget> {
  for await (const { name, versions } of objectsWithVersions(client, bucket, prefix)) {
    // The rest of the listing consists of other objects whose keys begin with the requested key.
    if (!recursive && name !== '') return;
    const keepsLast = oldVersions && versions.at(-1)?.isDeleteMarker === false;
    for (const version of keepsLast ? versions.slice(0, -1) : versions) yield { ...version, key: prefix + name };
  }
}
