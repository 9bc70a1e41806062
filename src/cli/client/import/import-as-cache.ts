/**
 * `import --as-cache` makes a prefix equal to a source that keeps the master copy. See
 * docs/operating/cache-a-bucket.md.
 */
import { utf8 } from '../../../base/bytes.ts';
import { deadline, systemClock } from '../../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import type { S3Client } from '../../../clients/s3/client.ts';
import { childrenOf, findText, parseXml, type XmlNode } from '../../../clients/s3/wire/xml.ts';
import type { CommandContext, ExitCode } from '../../../clients/terminal/command.ts';
import { unlessDenied } from '../../../clients/transfer/denied.ts';
import type { BucketStatus } from '../../../contracts/admin/contract.ts';
import { connectS3, endpointOf, givenEndpoint, statusAt } from '../../common/connect-s3.ts';
import { withLock } from '../../common/lock-variables.ts';
import { withHint } from '../../common/report-error.ts';
import { parseS3Location, prefixBelow, type S3Location } from '../../common/s3-location.ts';
import {
  type CopyCall,
  connectionUse,
  copyObjects,
  prepareBucket,
  refuseCopyOntoItself,
  type S3Ends,
} from './copy-buckets.ts';
import { openS3Source, readVersioning } from './s3-objects.ts';

/** The lock is below the prefix, so that a key for that prefix may take it. */
const lockName = '.copyset-import';
const adminTimeoutMs = 60_000;

export async function importAsCache(call: CopyCall, context: CommandContext, ends: S3Ends): Promise<ExitCode> {
  const [from, to] = call.args.map((text) => parseS3Location(text));
  if (from === undefined || to === undefined)
    throw new CopysetError('request.invalid', 'give a source and a target, such as s3://prod/llama s3://models/llama');
  const { dryRun } = call.options;
  await refuseCopyOntoItself({ ...ends, from, to });
  const exists = await prepareBucket(ends.target, to, dryRun);
  if (exists) await refuseUnfitBucket(ends.target, to, context);

  const { connectLocks } = await import('../../../clients/s3/locks.ts');
  using locks = connectLocks(await endpointOf(call, context));
  let hasWaited = false;
  const onWait = ({ message, details }: CopysetError) => {
    if (!hasWaited) context.output.note(`waiting: ${String(details.explanation ?? message)}`);
    hasWaited = true;
  };
  await using lock = dryRun ? undefined : await locks.acquire(to.bucket, prefixBelow(to.key) + lockName, { onWait });
  const { terminal } = context;
  const environment = lock ? withLock(terminal.environment, to.bucket, lock) : terminal.environment;
  using target = await connectS3(call, { ...context, terminal: { ...terminal, environment } }, connectionUse(call));

  const freeBytes = async () => {
    const { quotaBytes = Number.POSITIVE_INFINITY, usedBytes = 0, copies } = (await statusOf(to, call, context)) ?? {};
    if (copies === 1)
      context.output.note(`${to.bucket} has only one copy. An import does not fetch again what a lost disk held.`);
    return quotaBytes - usedBytes;
  };
  return await copyObjects({ ...call, options: { ...call.options, delete: true } }, context, {
    source: openS3Source(ends.source, from, { versioning: 'never', hasMd5Etags: false, withoutTags: true }),
    target,
    to,
    targetState: exists ? 'without versions' : 'missing',
    settings: [],
    cache: { freeBytes, lost: lock?.signal },
  });
}

/** Only the admin API tells a bucket's quota. Returns undefined if the command has no access to it. */
async function statusOf(
  { bucket }: S3Location,
  call: CopyCall,
  context: CommandContext,
): Promise<BucketStatus | undefined> {
  const { dir } = call.options;
  const endpoint = context.adminUrls.length > 0 ? undefined : givenEndpoint(call, context);
  using limit = deadline(systemClock, adminTimeoutMs, 'asking the server for the quota', {});
  if (endpoint !== undefined && (await statusAt(endpoint, dir, context, limit)) === undefined) return undefined;
  try {
    const buckets = await context.connect(dir).listBuckets({ prefix: bucket, limit: 1, countAtMost: 1 }, limit);
    return buckets.find(({ name }) => name === bucket);
  } catch (error) {
    throwIfBug(error);
    return undefined;
  }
}

/** Refuses a bucket in which deletes free no space, or which deletes objects by itself. */
async function refuseUnfitBucket(client: S3Client, { bucket, key }: S3Location, { output }: CommandContext) {
  const prefix = prefixBelow(key);
  const checks = {
    // Object lock requires versioning.
    'versioning or object lock': async () => (await readVersioning(client, bucket)) !== 'never',
    'a lifecycle rule that expires these objects': async () => {
      const document = await client.getBucketSetting(bucket, 'lifecycle');
      return childrenOf(parseXml(utf8(document ?? '<None/>')), 'Rule').some((rule) => mayExpire(rule, prefix));
    },
    'a checkpoint rule with --keep for these objects': async () =>
      (await client.listCheckpointRules(bucket)).some(({ pattern, keep }) => {
        const [fixed = ''] = pattern.split('*');
        return keep !== undefined && (fixed.startsWith(prefix) || prefix.startsWith(fixed));
      }),
  };
  for (const [setting, check] of Object.entries(checks)) {
    const isSet = await check().catch(unlessDenied);
    if (isSet === undefined) output.note(`This key may not check whether ${bucket} has ${setting}. A cache must not.`);
    if (!isSet) continue;
    const refusal = new CopysetError('request.invalid', `${bucket} cannot be a cache, because it has ${setting}`);
    throw withHint(refusal, 'import into a new bucket');
  }
}

function mayExpire(rule: XmlNode, prefix: string): boolean {
  const hasAge = childrenOf(rule, 'Expiration').some((node) => findText(node, 'Days') ?? findText(node, 'Date'));
  const [filter = rule] = childrenOf(rule, 'Filter');
  const selected = findText(childrenOf(filter, 'And')[0] ?? filter, 'Prefix') ?? '';
  return (
    hasAge && findText(rule, 'Status') === 'Enabled' && (selected.startsWith(prefix) || prefix.startsWith(selected))
  );
}
