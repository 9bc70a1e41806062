/** Shows the buckets or objects of one snapshot, for `backup ls`. */

import { systemClock } from '../../../../base/clock.ts';
import { CopysetError } from '../../../../base/errors.ts';
import { type Column, type Output, printBytes, printCount } from '../../../../clients/terminal/print.ts';
import type { SavedBucket, SavedObject } from '../../../../features/backup/contents.ts';
import { choiceOf, complete, locationOf } from '../../../common/backup-arguments.ts';
import { parseS3Location } from '../../../common/s3-location.ts';
import type { Call } from '../../options.ts';

const bucketColumns: readonly Column<SavedBucket>[] = [
  { head: 'BUCKET', cell: ({ bucket }) => bucket },
  { head: 'OBJECTS', cell: ({ objects }) => printCount(objects), right: true },
  { head: 'SIZE', cell: ({ bytes }) => printBytes(bytes), right: true },
];

const objectColumns: readonly Column<SavedObject>[] = [
  { head: 'MODIFIED', cell: ({ modifiedAtMs }) => new Date(modifiedAtMs).toISOString().replace(/\.\d+/, '') },
  { head: 'SIZE', cell: ({ bytes }) => printBytes(bytes), right: true },
  { head: 'KEY', cell: ({ key }) => key },
];

export async function showContents(
  { args: [url, objects], options }: Call<'at' | 'series' | 'backupKeyFile'>,
  output: Output,
) {
  if (url === undefined)
    throw new CopysetError(
      'request.invalid',
      '--at and --series need the URL of the backups, which `copyset status` shows',
    );
  const request = { ...complete(await locationOf(url, options)), ...choiceOf(options, systemClock.wallMs()) };
  const { listBucketsInBackup, listObjectsInBackup } = await import('../../../../server/backups/without-store.ts');
  if (objects === undefined) return output.rows(await listBucketsInBackup(request), bucketColumns);
  const { bucket, key: prefix } = parseS3Location(objects);
  await listObjectsInBackup(request, { bucket, prefix, onPage: (page) => output.rows(page, objectColumns) });
}
