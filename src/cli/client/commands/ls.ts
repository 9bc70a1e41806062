/** Lists buckets, objects and versions at any S3 endpoint. */

import { isCopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import type { S3Client, S3ListedObject, S3ListedVersion } from '../../../clients/s3/client.ts';
import { exitCodes } from '../../../clients/terminal/command.ts';
import { type Output, printBytes, printLine } from '../../../clients/terminal/print.ts';
import { isDenied, unlessDenied } from '../../../clients/transfer/denied.ts';
import { connectS3, endpointOptionNames } from '../../common/connect-s3.ts';
import { withHint } from '../../common/report-error.ts';
import { parseS3Location, prefixBelow, printS3Location, type S3Location } from '../../common/s3-location.ts';
import { defineCommand, type Values } from '../options/table.ts';

export const ls = defineCommand({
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
  output.values(buckets, ({ name, createdAtMs }) => `${timeOf(createdAtMs)}  ${' '.repeat(9)}  s3://${name}\n`);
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
    output.values(
      commonPrefixes.map((prefix) => ({ prefix })),
      ({ prefix }) => `${' '.repeat(33)}${printLine(printS3Location({ bucket, key: prefix }))}\n`,
    );
    output.values(objects, (object) => describe(bucket, object));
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
