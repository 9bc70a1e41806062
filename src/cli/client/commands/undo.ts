/** Undoes deletes in a replicated bucket, from a site that keeps the deleted versions. */

import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import { type CommandContext, exitCodes } from '../../../clients/terminal/command.ts';
import { describeUndo } from '../../../clients/terminal/describe-undo.ts';
import { printBytes, printCount, printDuration, printLine } from '../../../clients/terminal/print.ts';
import {
  type DeletedBucket,
  type KeptVersions,
  printSince,
  type UndoneVersion,
  type UndoProgress,
} from '../../../contracts/admin/undo-service.ts';
import { parseTime } from '../../common/parse-time.ts';
import { parseS3Location, printS3Location } from '../../common/s3-location.ts';
import { defineCommand } from '../options/table.ts';

export const undo = defineCommand({
  name: 'undo',
  text: 'bring back deleted objects of a replicated bucket, or the bucket itself; run this in a replica',
  arguments: [{ name: 'prefix', text: 's3://BUCKET or s3://BUCKET/PREFIX' }],
  options: ['since', 'into', 'accept', 'forget', 'dryRun', 'dir', 'json'],
  question: ({ args: [where], options }) => options.forget && `Give up the deleted versions of ${where} for good?`,
  async *atStake({ args: [where = ''], options: { dir } }, { connect }) {
    const { bucket, key: prefix } = parseS3Location(where);
    const { versions, bytes } = await connect(dir).forgetDeleted({ bucket, prefix, dryRun: true });
    yield [versions, bytes];
  },
  run: async ({ args: [where = ''], options }, context) => {
    const { output } = context;
    const { since, into, accept, forget, dryRun } = options;
    const { bucket, key: prefix } = parseS3Location(where);
    if ([since !== undefined, accept, forget].filter(Boolean).length !== 1)
      throw new CopysetError('request.invalid', 'give one of --since, --accept and --forget, such as `--since 1h`');
    if (accept && (prefix !== '' || dryRun))
      throw new CopysetError('request.invalid', '--accept applies to a whole bucket, and has no dry run');
    if (into !== undefined && since === undefined) throw new CopysetError('request.invalid', '--into needs --since');
    const service = context.connect(options.dir);
    if (accept) {
      const result = await service.acceptDeletion({ bucket });
      const text = result.wasReported ? 'no longer reports the' : 'has reported no';
      output.value({ bucket, ...result }, () => `This site ${text} mass deletion in s3://${bucket}.\n`);
      return exitCodes.ok;
    }
    if (forget) {
      const { versions, bytes, warning } = await service.forgetDeleted({ bucket, prefix, dryRun });
      const verb = dryRun ? 'Would give' : 'Gave';
      const what = `${verb} up ${counted(versions, 'deleted version')} (${printBytes(bytes)})`;
      output.value({ bucket, prefix, versions, bytes, warning }, () => `${what}. Each other site keeps its own.\n`);
      if (warning === undefined) return exitCodes.ok;
      output.note(warning);
      return exitCodes.notMet;
    }
    const sinceMs = parseTime(since ?? '', systemClock.wallMs());
    if (sinceMs === undefined)
      throw new CopysetError('request.invalid', `--since needs a time such as 1h or 2026-12-24T18:00Z, not "${since}"`);
    const reports = service.undoDeletes({ bucket, prefix, sinceMs, into, dryRun });
    const last = await show(reports, { bucket: into ?? bucket, dryRun }, context);
    return last?.isDone === true && last.failed === 0 ? exitCodes.ok : exitCodes.notMet;
  },
});

type Run = { readonly bucket: string; readonly dryRun: boolean };

/** Scripts get a line for each version, and a last one with the sums. */
async function show(reports: AsyncIterable<UndoProgress>, run: Run, { output }: CommandContext) {
  let last: UndoProgress | undefined;
  for await (const report of reports) {
    const { versions, notes = [], isDone, ...sums } = report;
    output.progress('');
    for (const version of versions)
      if (output.lines || run.dryRun || version.outcome !== 'restored')
        output.value(version, () => describeVersion(version, run));
    if (isDone) output.value({ isDone, ...sums }, () => `${describeUndo(report, run)}\n`);
    else output.progress(`undo: ${printCount(sums.restored)} of ${counted(sums.total, 'version')}`);
    for (const note of notes) output.note(note);
    last = report;
  }
  return last;
}

function describeVersion({ key, bytes, isCurrent, outcome, reason }: UndoneVersion, { bucket }: Run): string {
  const what = `${isCurrent ? '' : 'an older version of '}${printS3Location({ bucket, key })}`;
  const text =
    outcome === 'restored' ? `would restore ${what} (${printBytes(bytes)})` : `${outcome} ${what}: ${reason}`;
  return `${printLine(text)}\n`;
}

/** Returns the line of `status` about the kept versions, if there are any. */
export function describeKept(kept: readonly KeptVersions[] = []): string[] {
  const some = kept.filter(({ versions }) => versions > 0);
  const [first] = some;
  if (first === undefined) return [];
  const sum = (field: 'versions' | 'bytes') => some.reduce((total, each) => total + each[field], 0);
  const what = `${counted(sum('versions'), 'deleted version')} (${printBytes(sum('bytes'))})`;
  const where = some.length === 1 ? `s3://${first.bucket}` : counted(some.length, 'bucket');
  return [`Keeping ${what} of ${where} for ${printDuration(first.windowMs)}; see \`copyset undo\``];
}

const maxDeletedBuckets = 5;

/** Returns the lines of `status` about the deleted buckets. Without `showsAll`, it names only the latest. */
export function describeDeleted(deleted: readonly DeletedBucket[] = [], showsAll: boolean): string[] {
  const describe = ({ bucket, versions, bytes, givenUpAtMs, isNameTaken, replica, ...times }: DeletedBucket) => {
    const event = `Bucket ${bucket} was deleted at ${printSince(times.deletedAtMs)}`;
    if (replica !== undefined) return `${event}; \`copyset status\` in site ${replica} says how to bring it back`;
    const into = isNameTaken ? ['--into', 'NEW-NAME'] : [];
    const command = cmd`copyset undo s3://${bucket} --since ${printSince(times.sinceMs)} ${into}`;
    const lost = givenUpAtMs === undefined ? '' : ', but not those that were given up for lack of space';
    const what = `its settings and ${counted(versions, 'version')} (${printBytes(bytes)})${lost}`;
    return `${event}. Until ${printSince(times.untilMs)}, this site keeps ${what}: ${command}`;
  };
  const shown = showsAll ? deleted : deleted.slice(0, maxDeletedBuckets);
  const more = deleted.length - shown.length;
  return [...shown.map(describe), ...(more > 0 ? [`and ${counted(more, 'more deleted bucket')}`] : [])];
}
