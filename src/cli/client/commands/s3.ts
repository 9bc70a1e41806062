/** The commands for objects and local files, as in `aws s3`. `ls`, `du` and `rm` have their own files. */

import { Semaphore } from '../../../base/async/semaphore.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { type Command, exitCodes } from '../../../clients/terminal/command.ts';
import { connectS3, endpointOptionNames } from '../../common/connect-s3.ts';
import { parseBucket, parseS3Location } from '../../common/s3-location.ts';
import { headObject } from '../head-object.ts';
import { publishOptionNames } from '../hub/hub-location.ts';
import { defineCommand } from '../options/table.ts';
import { listExtra, runTransfers, sharedNames, transferOptionNames } from '../transfer/run-transfers.ts';
import { rm } from './rm.ts';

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
    { name: 'to', text: `hf://[datasets/]NAMESPACE/NAME[@BRANCH][/PATH] for objects, ${fromAndTo[1].text}` },
  ],
  options: [...transferOptionNames, 'versionId', 'force', 'dryRun', 'exclude', 'include', ...publishOptionNames],
  run: async (call, context) => {
    const [fromHub, toHub] = call.args.map((each) => each.startsWith('hf://'));
    if (toHub) return await (await import('../hub/copy-to-hub.ts')).copyToHub(call, context);
    if (publishOptionNames.some((name) => call.options[name])) {
      const flags = '--bucket, --public, --message and --allow-other-encryption';
      throw new CopysetError('request.invalid', `${flags} need an hf:// target; HF_ENDPOINT names the hub of a source`);
    }
    if (fromHub) return await (await import('../hub/copy-from-hub.ts')).copyFromHub(call, context);
    return await runTransfers(call, context, call.options);
  },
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

export const s3Commands: readonly Command[] = [mb, rb, cp, sync, mv, cat, rm];
