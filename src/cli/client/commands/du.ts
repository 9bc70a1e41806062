/** Adds up the sizes of objects and unfinished uploads at any S3 endpoint. */

import { throwIfBug } from '../../../base/errors.ts';
import type { S3Client } from '../../../clients/s3/client.ts';
import { type CommandContext, exitCodes } from '../../../clients/terminal/command.ts';
import { type Column, printBytes, printCount } from '../../../clients/terminal/print.ts';
import { unlessDenied } from '../../../clients/transfer/denied.ts';
import { connectS3, type EndpointCall, endpointOptionNames, givenEndpoint } from '../../common/connect-s3.ts';
import { parseS3Location, prefixBelow, printS3Location } from '../../common/s3-location.ts';
import { defineCommand } from '../options/table.ts';

type Usage = {
  readonly where: string;
  readonly objects: number;
  readonly bytes: number;
  /** The part of `bytes` that has the storage class `STANDARD_IA`, if there is any. */
  readonly coldBytes?: number;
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

const classColumns: readonly Column<Usage>[] = [
  { head: 'STANDARD', cell: ({ bytes, coldBytes = 0 }) => printBytes(bytes - coldBytes), right: true },
  { head: 'STANDARD_IA', cell: ({ coldBytes = 0 }) => printBytes(coldBytes), right: true },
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

export const du = defineCommand({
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
    for (const location of locations) usages.push(await measure(client, location, call, context));
    const hasSharing = usages.some(({ distinctBytes }) => distinctBytes !== undefined);
    const hasCold = usages.some(({ coldBytes }) => coldBytes !== undefined);
    context.output.rows(usages, [
      ...sizeColumns,
      ...(hasCold ? classColumns : []),
      ...(hasSharing ? sharingColumns : []),
      ...otherColumns,
    ]);
    return exitCodes.ok;
  },
});

type BucketPrefix = { readonly bucket: string; readonly key: string };

async function usageOf(client: S3Client, location: BucketPrefix): Promise<Usage> {
  let [objects, bytes, coldBytes] = [0, 0, 0];
  for await (const page of client.list(location.bucket, { prefix: location.key })) {
    objects += page.objects.length;
    for (const object of page.objects) {
      bytes += object.bytes;
      if (object.isCold) coldBytes += object.bytes;
    }
  }
  return {
    where: printS3Location(location),
    objects,
    bytes,
    ...(coldBytes > 0 && { coldBytes }),
    ...(await uploadsOf(client, location).catch(unlessDenied)),
  };
}

/** Adds what only the admin API knows. That is left out for other services, and without the permission. */
async function measure(client: S3Client, location: BucketPrefix, call: EndpointCall, context: CommandContext) {
  const ended = new AbortController();
  const ask = async () =>
    context
      .connect(call.options.dir)
      .measureSharing({ bucket: location.bucket, prefix: location.key }, { signal: ended.signal });
  const measuring = [usageOf(client, location), ask().catch((error: unknown) => void throwIfBug(error))] as const;
  const [usage, sharing] = await Promise.all(measuring).finally(() => ended.abort());
  if (sharing === undefined) return usage;
  // An endpoint that the user has named may belong to another store than the admin API does.
  const isSame = sharing.objects === usage.objects && sharing.bytes === usage.bytes;
  if (!isSame && givenEndpoint(call, context) !== undefined) return usage;
  const distinctBytes = Math.max(0, usage.bytes - (sharing.bytes - sharing.distinctBytes));
  return { ...usage, distinctBytes, ...(sharing.isEstimate && { isEstimate: true as const }) };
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
