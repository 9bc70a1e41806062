/** Lists checkpoints, and names the one from which a job resumes. The server judges them. */
import { type CheckpointQuery, keepReasons, type ListedCheckpoint } from '../../base/checkpoints/contract.ts';
import { CopysetError } from '../../base/errors.ts';
import type { S3Client } from '../../clients/s3/client.ts';
import { defineCommand, exitCodes } from '../../clients/terminal/command.ts';
import { type Column, type Output, printBytes, printLine } from '../../clients/terminal/print.ts';
import { isDenied } from '../../clients/transfer/denied.ts';
import { connectS3, endpointOptionNames } from '../connect-s3.ts';
import { withHint } from '../report-error.ts';
import { parseS3Location, prefixBelow, printS3Location } from '../s3-location.ts';

export const checkpointLs = defineCommand({
  name: 'checkpoint ls',
  text: 'list checkpoints with their state, where they are durable, and whether a rule will delete them',
  arguments: [{ name: 'prefix', text: 's3://BUCKET or s3://BUCKET/PREFIX' }],
  options: endpointOptionNames,
  run: async (call, context) => {
    const { bucket, key } = parseS3Location(call.args[0] ?? '');
    using client = await connectS3(call, context, 1);
    const print = (prefix: string) => printCheckpoints(client, { bucket, prefix }, context.output);
    const { found, problems } = await print(key).catch((error: unknown) => {
      // An access key for one run may list `run/`, but not `run`.
      if (!isDenied(error) || prefixBelow(key) === key) throw error;
      return print(prefixBelow(key));
    });
    if (problems > 0) return exitCodes.notMet;
    if (found === 0)
      context.output.note(
        `No rule finds a checkpoint here; \`copyset checkpoint rule s3://${bucket}\` lists the rules.`,
      );
    return exitCodes.ok;
  },
});

export const checkpointLatest = defineCommand({
  name: 'checkpoint latest',
  text: 'print the URL of the newest complete checkpoint of a run; exit code 4 means that it has none',
  arguments: [{ name: 'run', text: 's3://BUCKET/FOLDER, the parent of the checkpoints' }],
  options: endpointOptionNames,
  run: async (call, context) => {
    const { bucket, key } = parseS3Location(call.args[0] ?? '');
    const run = prefixBelow(key);
    using client = await connectS3(call, context, 1);
    const here = await client.latestCheckpoint(bucket, run);
    if (here.outcome === 'found') {
      // Scripts substitute the output into a command, so a pipe gets plain text too.
      const { checkpoint, warnings } = here;
      const line = call.options.json ? JSON.stringify({ ...checkpoint, warnings }) : printLine(checkpoint.url);
      context.terminal.out(`${line}\n`);
      for (const warning of warnings) context.output.note(`warning: ${warning}`);
      return exitCodes.ok;
    }
    const answer = here.outcome === 'ask-home' ? await client.latestCheckpoint(bucket, run, { atHome: true }) : here;
    const url = printS3Location({ bucket, key: run });
    if (answer.outcome === 'none') {
      for (const warning of answer.warnings) context.output.note(`warning: ${warning}`);
      context.output.note(`${url} has no checkpoint to resume from`);
      return exitCodes.noValue;
    }
    if (answer.outcome === 'unclear')
      throw withHint(new CopysetError('conflict', answer.problem), '`copyset checkpoint ls` shows the run');
    const late = new CopysetError('not_serving', `no checkpoint of ${url} has arrived from the bucket's home yet`);
    throw withHint(late, 'try again; `copyset status` shows how far the replication has come');
  },
});

const columns: readonly Column<ListedCheckpoint>[] = [
  { head: 'CHECKPOINT', cell: ({ url }) => url },
  { head: 'STEP', cell: ({ step }) => String(step), right: true },
  { head: 'STATE', cell: ({ state }) => state },
  { head: 'SIZE', cell: ({ bytes }) => printBytes(bytes), right: true },
  { head: 'DURABLE IN', cell: ({ durableIn }) => durableIn.join(', ') || 'this site' },
  { head: 'RULE', cell: ({ keptBecause }) => (keptBecause ? `keep: ${keepReasons[keptBecause]}` : 'delete') },
];

/**
 * Prints the listing page by page, and returns its totals. The preview of a rule asks the home, which will apply it.
 */
export async function printCheckpoints(
  client: S3Client,
  { bucket, ...query }: CheckpointQuery & { readonly bucket: string },
  output: Output,
) {
  const totals = { found: 0, complete: 0, due: 0, dueBytes: 0, problems: 0 };
  let after: string | undefined;
  do {
    const page = await client.listCheckpoints(bucket, { ...query, after }, { atHome: query.rule !== undefined });
    if (page.checkpoints.length > 0) output.rows(page.checkpoints, columns);
    for (const problem of page.problems) output.note(`warning: ${problem}`);
    const due = page.checkpoints.filter(({ isDue }) => isDue);
    totals.found += page.checkpoints.length;
    totals.complete += page.checkpoints.filter(({ state }) => state === 'complete').length;
    totals.due += due.length;
    totals.dueBytes += due.reduce((sum, { bytes }) => sum + bytes, 0);
    totals.problems += page.problems.length;
    after = page.next;
  } while (after !== undefined);
  return totals;
}
