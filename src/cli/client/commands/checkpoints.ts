/** Lists checkpoints, and names the one from which a job resumes. The server judges them. */

import { CopysetError } from '../../../base/errors.ts';
import { sh } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import type { S3Client, S3SiteOptions } from '../../../clients/s3/client.ts';
import { exitCodes } from '../../../clients/terminal/command.ts';
import { type Column, type Output, printBytes, printLine } from '../../../clients/terminal/print.ts';
import {
  type CheckpointQuery,
  type FileCount,
  keepReasons,
  type LatestCheckpoint,
  type ListedCheckpoint,
  type RunInfo,
  type Uncommitted,
} from '../../../contracts/checkpoints/contract.ts';
import { connectS3, endpointOptionNames } from '../../common/connect-s3.ts';
import { withHint } from '../../common/report-error.ts';
import { parseS3Location, prefixBelow, printS3Location } from '../../common/s3-location.ts';
import { defineCommand } from '../options/table.ts';

export const checkpointLs = defineCommand({
  name: 'checkpoint ls',
  text: 'list the checkpoints of runs, whether a rule will delete them, and the files that nobody has committed',
  arguments: [{ name: 'folder', text: 's3://BUCKET or s3://BUCKET/FOLDER, which is a run or contains runs' }],
  options: endpointOptionNames,
  run: async (call, context) => {
    const { bucket, key } = parseS3Location(call.args[0] ?? '');
    using client = await connectS3(call, context, 1);
    const { runs, problems } = await printCheckpoints(client, { bucket, prefix: prefixBelow(key) }, context.output);
    if (runs === 0)
      context.output.note(
        'Neither this folder nor its subfolders have commits. `copyset checkpoint commit --each` takes in a run.',
      );
    return problems > 0 ? exitCodes.notMet : exitCodes.ok;
  },
});

export const checkpointLatest = defineCommand({
  name: 'checkpoint latest',
  text: 'print the URL of the checkpoint from which a job resumes; exit code 4 means that the run is empty',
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
      context.output.note(`${url} is empty, so a job starts from scratch`);
      return exitCodes.noValue;
    }
    if (answer.outcome === 'unclear')
      throw withHint(new CopysetError('conflict', answer.problem), '`copyset checkpoint ls` shows the run');
    const late = new CopysetError('not_serving', `no checkpoint of ${url} has arrived from the bucket's home yet`);
    throw withHint(late, 'try again; `copyset status` shows how far the replication has come');
  },
});

const maxCommandWidth = 80;

const columns: readonly Column<ListedCheckpoint>[] = [
  { head: 'CHECKPOINT', cell: ({ url }) => url },
  { head: 'STEP', cell: ({ step }) => String(step), right: true },
  { head: 'STATE', cell: ({ state }) => state },
  { head: 'SIZE', cell: ({ bytes }) => printBytes(bytes), right: true },
  { head: 'DURABLE IN', cell: ({ durableIn }) => durableIn.join(', ') || 'this site' },
  {
    head: 'RULE',
    // A mark comes before any other reason, because it still holds when the rules change.
    cell: ({ keptBecause, isTagged, isCold }) =>
      keptBecause ? `keep${isCold ? ' cold' : ''}: ${keepReasons[isTagged ? 'tag' : keptBecause]}` : 'delete',
  },
];

const dataColumn: Column<ListedCheckpoint> = {
  head: 'DATA',
  cell: ({ data = [] }) => data.map(({ url, state }) => (state === 'present' ? url : `${url} (${state})`)).join(', '),
};

const notesColumn: Column<ListedCheckpoint> = {
  head: 'NOTES',
  // Without the quotes, a text could look like two notes.
  cell: ({ notes = {} }) =>
    Object.entries(notes)
      .map(([name, text]) => `${name}=${/[\s"]/.test(text) ? JSON.stringify(text) : text}`)
      .join(' '),
};

function columnsFor(checkpoints: readonly ListedCheckpoint[]): Column<ListedCheckpoint>[] {
  return [...columns, ...[dataColumn, notesColumn].filter(({ cell }) => checkpoints.some((each) => cell(each) !== ''))];
}

type RunQuery = CheckpointQuery & { readonly bucket: string };

/** Yields each run with its checkpoints, which begin with the newest commit. */
export async function* listRuns(client: S3Client, { bucket, ...query }: RunQuery, options: S3SiteOptions) {
  let open: { run: RunInfo; checkpoints: ListedCheckpoint[] } | undefined;
  let after: string | undefined;
  do {
    const page = await client.listCheckpoints(bucket, { ...query, after }, options);
    const checkpointsOf = ({ url }: RunInfo) => page.checkpoints.filter(({ run }) => run === url);
    open?.checkpoints.push(...checkpointsOf(open.run));
    for (const run of page.runs) {
      if (open !== undefined) yield open;
      open = { run, checkpoints: checkpointsOf(run) };
    }
    after = page.next;
  } while (after !== undefined);
  if (open !== undefined) yield open;
}

/** Prints the listing run by run, and returns its totals. The preview of a rule asks the home, which will apply it. */
export async function printCheckpoints(client: S3Client, query: RunQuery, output: Output) {
  const totals = { runs: 0, found: 0, due: 0, dueBytes: 0, cold: 0, problems: 0 };
  for await (const { run, checkpoints } of listRuns(client, query, { atHome: query.rule !== undefined })) {
    if (checkpoints.length > 0) output.rows(checkpoints, columnsFor(checkpoints));
    output.value(run, () => describeRun(run));
    const due = checkpoints.filter(({ isDue }) => isDue);
    totals.runs++;
    totals.found += checkpoints.length;
    totals.due += due.length;
    totals.dueBytes += due.reduce((sum, { bytes }) => sum + bytes, 0);
    totals.cold += checkpoints.filter(({ isCold }) => isCold).length;
    totals.problems += Number(run.problem !== undefined);
  }
  return totals;
}

function describeRun({ url, latest, uncommitted, problem }: RunInfo): string {
  const lines = [...describeLatest(url, latest), ...describeUncommitted(uncommitted)];
  if (problem !== undefined) lines.push(`warning: no rule deletes anything here, because ${problem}`);
  return `${lines.map(printLine).join('\n')}\n\n`;
}

function describeLatest(url: string, latest: LatestCheckpoint): string[] {
  switch (latest.outcome) {
    case 'found':
      return [
        `A job resumes from step ${latest.checkpoint.step}.`,
        ...latest.warnings.map((text) => `warning: ${text}`),
      ];
    case 'none':
      return [`A job starts ${url} from scratch.`];
    case 'ask-home':
      return [`No intact checkpoint of ${url} has arrived in this site.`];
    case 'unclear':
      return [`A job cannot resume. ${latest.problem}.`];
  }
}

function describeUncommitted({ files, bytes, entries, isPartial }: Uncommitted): string[] {
  if (files === 0) return isPartial ? ['Not all of the run could be searched for uncommitted files.'] : [];
  const sizeOf = (count: FileCount) => `${counted(count.files, 'file')}, ${printBytes(count.bytes)}`;
  const commands = entries.map(({ url }) => sh`copyset rm ${url.endsWith('/') ? ['-r'] : []} ${url}`);
  const width = Math.min(maxCommandWidth, Math.max(...commands.map(({ length }) => length)));
  const unlisted = entries.reduce((left, entry) => left - entry.files, files);
  return [
    `Not committed, so no rule deletes them: ${isPartial ? 'at least ' : ''}${sizeOf({ files, bytes })}. ` +
      'To remove them, unless a job is still saving them:',
    ...entries.map((entry, at) => `  ${commands[at]?.padEnd(width)}  # ${sizeOf(entry)}`),
    ...(unlisted > 0
      ? [`  # ${counted(unlisted, 'more file is', 'more files are')} listed when these have gone.`]
      : []),
  ];
}
