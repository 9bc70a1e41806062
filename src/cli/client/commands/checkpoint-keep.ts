/** Exempts a checkpoint from rules, with a mark beside its commit. That needs only a trainer's permissions. */
import { mapBounded } from '../../../base/async/promises.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { exitCodes } from '../../../clients/terminal/command.ts';
import { printLine } from '../../../clients/terminal/print.ts';
import { markKey } from '../../../contracts/checkpoints/commit-keys.ts';
import { keepTag } from '../../../contracts/checkpoints/contract.ts';
import { connectS3, endpointOptionNames } from '../../common/connect-s3.ts';
import { withHint } from '../../common/report-error.ts';
import { parseS3Location, printS3Location } from '../../common/s3-location.ts';
import { defineCommand } from '../options/table.ts';

const tagsAtOnce = 8;

export const checkpointKeep = defineCommand({
  name: 'checkpoint keep',
  text: 'mark a checkpoint so that no checkpoint rule deletes it',
  arguments: [{ name: 'checkpoint', text: 'its URL, as `checkpoint ls` prints it' }],
  options: ['keepOff', ...endpointOptionNames],
  run: async (call, context) => {
    const path = parseS3Location(call.args[0] ?? '');
    const { bucket } = path;
    const isKept = !call.options.keepOff;
    using client = await connectS3(call, context, tagsAtOnce);
    const progress = await client.checkpointProgress(bucket, path.key, { atHome: true });
    const { checkpoint, firstKey, problemOfKeeping } = progress;
    if (checkpoint === undefined || (isKept && firstKey === undefined)) {
      const error = new CopysetError('not_found', `${printS3Location(path)} has no committed files`);
      throw withHint(error, '`copyset checkpoint ls` prints the URLs of the checkpoints');
    }
    if (isKept && problemOfKeeping !== undefined) throw new CopysetError('request.invalid', problemOfKeeping);
    const { url, state, change } = checkpoint;
    const { key: committed } = parseS3Location(url);
    const tag = async ({ key }: { readonly key: string }) => {
      const { [keepTag]: value, ...others } = await client.getTags({ bucket, key });
      if (isKept) await client.putTags({ bucket, key }, { ...others, [keepTag]: value ?? 'true' });
      else if (value !== undefined) await client.putTags({ bucket, key }, others);
    };
    const mark = { bucket, key: markKey(committed) };
    if (isKept && firstKey !== undefined) {
      await tag({ key: firstKey });
      await client.put(mark, emptyBytes);
    } else {
      // The tags go first, because the store would turn them into a mark again.
      for await (const { objects } of client.list(bucket, { prefix: committed }))
        await mapBounded(
          objects.filter(({ key }) => url.endsWith('/') || key === committed),
          tagsAtOnce,
          tag,
        );
      await client.delete(mark);
    }
    if (isKept && change !== undefined) context.output.note(`warning: the checkpoint has changed: ${change}`);
    const result = isKept ? 'is marked to be kept' : 'is no longer marked, so a rule may delete it';
    context.output.value({ url, state, isKept }, () => `${printLine(url)} ${result}\n`);
    return exitCodes.ok;
  },
});
