/** Runs a command under a lock, and lists the locks that are held. Both need nothing but S3 credentials. */
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { Grant, LockClient } from '../../../clients/s3/locks.ts';
import { type CommandContext, type ExitCode, exitCodes } from '../../../clients/terminal/command.ts';
import type { Column } from '../../../clients/terminal/print.ts';
import { connectS3, type EndpointCall, endpointOf, endpointOptionNames } from '../../common/connect-s3.ts';
import { withHint } from '../../common/report-error.ts';
import { parseS3Location } from '../../common/s3-location.ts';
import { defineCommand } from '../options/table.ts';
import { runLocked } from '../run-locked.ts';

const run = defineCommand({
  name: 'lock',
  text: 'run a command while holding a lock; the command gets the fencing token in COPYSET_LOCK_TOKEN',
  arguments: [
    { name: 'lock', text: 's3://BUCKET/NAME' },
    { name: 'command...', text: 'the command and its arguments, after --' },
  ],
  options: ['lockTtlMs', 'waitTimeoutMs', 'noWait', ...endpointOptionNames],
  run: async (call, context) => {
    const { lockTtlMs: ttlMs, waitTimeoutMs, noWait } = call.options;
    const [location = '', ...command] = call.args;
    const { bucket, key: name } = parseS3Location(location);
    if (name === '') throw new CopysetError('request.invalid', `${location} names no lock; expected s3://BUCKET/NAME`);
    if (ttlMs % 1000 !== 0) throw new CopysetError('request.invalid', '--ttl must be whole seconds, such as 30s');
    using locks = await connect(call, context);
    let shown = '';
    const onWait = (error: CopysetError) => {
      if (reasonOf(error) !== shown) context.output.note(`waiting: ${reasonOf(error)}`);
      shown = reasonOf(error);
    };
    const waitMs = noWait ? 0 : waitTimeoutMs;
    await using lock = await locks.acquire(bucket, name, { ttlMs, waitMs, onWait }).catch(explainRefusal);
    const code = await runLocked({ ...lock, bucket }, command, context);
    if (!lock.signal.aborted) return code as ExitCode;
    const lost = new CopysetError('conflict', (lock.signal.reason as CopysetError).message);
    throw withHint(lost, `${command[0]} was stopped; a longer --ttl lets a lock survive longer interruptions`);
  },
});

/** Leaves out the request and the status if the store has said who holds the lock. */
function reasonOf({ message, details }: CopysetError): string {
  return String(details.explanation ?? message);
}

function explainRefusal(error: unknown): never {
  if (!isCopysetError(error, 'conflict')) throw error;
  throw withHint(new CopysetError('conflict', reasonOf(error)), 'try again later, or wait without a time limit');
}

const columns: readonly Column<Grant>[] = [
  { head: 'LOCK', cell: ({ name }) => name },
  { head: 'HOLDER', cell: ({ holder = '' }) => holder },
  { head: 'SINCE', cell: ({ acquiredAt }) => acquiredAt.replace(/\.\d+/, '') },
  { head: 'TTL', cell: ({ ttl }) => `${ttl} s`, right: true },
  { head: 'TOKEN', cell: ({ token }) => String(token) },
];

const list = defineCommand({
  name: 'lock ls',
  text: 'list the locks that are held, and their holders',
  arguments: [{ name: 'prefix', text: 's3://BUCKET[/PREFIX]; by default all buckets', optional: true }],
  options: endpointOptionNames,
  run: async (call, context) => {
    using locks = await connect(call, context);
    const places = call.args[0] === undefined ? await allBuckets(call, context) : [parseS3Location(call.args[0])];
    const rows: (Grant & { readonly bucket: string })[] = [];
    for (const { bucket, key: prefix } of places)
      for await (const grant of locks.list(bucket, { prefix })) rows.push({ bucket, ...grant });
    if (rows.length === 0 && !context.output.lines) context.output.note('No locks are held.');
    else context.output.rows(rows, [{ head: 'BUCKET', cell: ({ bucket }) => bucket }, ...columns]);
    return exitCodes.ok;
  },
});

async function allBuckets(call: EndpointCall, context: CommandContext) {
  using client = await connectS3(call, context, 1);
  return (await client.listBuckets()).map(({ name }) => ({ bucket: name, key: '' }));
}

async function connect(call: EndpointCall, context: CommandContext): Promise<LockClient> {
  const { connectLocks } = await import('../../../clients/s3/locks.ts');
  return connectLocks(await endpointOf(call, context));
}

/** `lock ls` comes first, so that `lock` becomes the default of its group. */
export const lockCommands = [list, run];
