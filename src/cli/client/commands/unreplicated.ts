/** Lists, copies or discards the writes that a rejoin has set aside. */

import { CopysetError } from '../../../base/errors.ts';
import { exitCodes } from '../../../clients/terminal/command.ts';
import { UnreplicatedSums } from '../../../clients/terminal/describe-unreplicated.ts';
import { printBytes, printCount, printLine } from '../../../clients/terminal/print.ts';
import type { UnreplicatedWrite } from '../../../contracts/admin/unreplicated-service.ts';
import { endpointOptionNames } from '../../common/connect-s3.ts';
import { parseS3Location, printS3Location } from '../../common/s3-location.ts';
import { copySetAside } from '../import/copy-set-aside.ts';
import { defineCommand } from '../options/table.ts';

export const unreplicated = defineCommand({
  name: 'unreplicated',
  text: 'list, copy or discard the writes that this site has set aside after a failover',
  arguments: [{ name: 'prefix', text: 's3://BUCKET or s3://BUCKET/PREFIX; by default all buckets', optional: true }],
  options: ['copyTo', 'discard', 'forceWrites', ...endpointOptionNames],
  question: ({ args: [where = 'all buckets'], options: { forceWrites, discard } }) =>
    discard && forceWrites && `Delete the writes to ${where} that were set aside, for good?`,
  atStake: ({ args: [where], options: { dir } }, { connect }) =>
    connect(dir).handleUnreplicated({ ...selectionOf(where), action: 'list' }),
  run: async (call, context) => {
    const { args, options } = call;
    const { output, connect } = context;
    const [where] = args;
    const { copyTo, discard, forceWrites: force } = options;
    if (copyTo !== undefined) {
      if (discard) throw new CopysetError('request.invalid', 'give only one of --copy-to and --discard');
      if (where === undefined)
        throw new CopysetError('request.invalid', '--copy-to copies from one bucket; name it as s3://BUCKET');
      return await copySetAside(call, context, { from: parseS3Location(where), to: parseS3Location(copyTo) });
    }
    const action = discard ? 'discard' : 'list';
    const sums = new UnreplicatedSums();
    const { counts } = sums;
    for await (const write of connect(options.dir).handleUnreplicated({ ...selectionOf(where), action, force })) {
      sums.add(write);
      if (output.lines || action === 'list' || write.reason !== undefined) {
        output.progress('');
        output.value(write, () => describeWrite(write));
      } else output.progress(`${write.outcome}: ${printCount(counts[write.outcome])}`);
    }
    output.progress('');
    output.value({ isDone: true, ...counts }, () => `${sums.describe()}\n`);
    if (counts.waiting > 0)
      output.note('To keep the objects, name their bucket and add --copy-to with an empty prefix. Then use --discard.');
    return counts.skipped > 0 ? exitCodes.notMet : exitCodes.ok;
  },
});

function selectionOf(where: string | undefined) {
  const { bucket, key: prefix } = where === undefined ? { bucket: undefined, key: '' } : parseS3Location(where);
  return { bucket, prefix };
}

function describeWrite(write: UnreplicatedWrite): string {
  const { isDelete, bytes, modifiedAtMs, outcome, reason } = write;
  const time = `${new Date(modifiedAtMs).toISOString().slice(0, 19)}Z`;
  const what = `${time}  ${(isDelete ? 'delete' : printBytes(bytes)).padStart(9)}  ${printS3Location(write)}`;
  return `${printLine(reason === undefined ? what : `${what}  (${outcome}: ${reason})`)}\n`;
}
