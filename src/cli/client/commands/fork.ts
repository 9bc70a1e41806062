import { exitCodes } from '../../../clients/terminal/command.ts';
import { describeFork } from '../../../clients/terminal/describe-fork.ts';
import { followProgress } from '../../common/progress.ts';
import { parseBucket, parseS3Location, prefixBelow } from '../../common/s3-location.ts';
import { defineCommand } from '../options/table.ts';

export const bucketFork = defineCommand({
  name: 'bucket fork',
  text: 'create a bucket with the objects that a folder has at one moment, without copying their data',
  arguments: [
    { name: 'source', text: 's3://BUCKET or s3://BUCKET/FOLDER/; the objects keep their whole keys' },
    { name: 'bucket', text: 'name of the new bucket' },
  ],
  options: ['readOnly', 'dir', 'json'],
  run: async ({ args: [source = '', target = ''], options: { readOnly, dir } }, context) => {
    const { bucket, key } = parseS3Location(source);
    const request = { bucket, prefix: prefixBelow(key), name: parseBucket(target), isReadOnly: readOnly };
    const code = await followProgress(context.connect(dir).forkBucket(request), context);
    if (code !== exitCodes.ok || context.output.lines) return code;
    context.output.note(
      `s3://${request.name}/${request.prefix} is a ${describeFork(request)}. ` +
        (readOnly ? 'Its objects cannot be changed.' : 'Changes of one do not affect the other.'),
    );
    return code;
  },
});
