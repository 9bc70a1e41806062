/** What `status` says about mass deletions, and about deleted versions that were not kept. */
import type { KeptVersions } from '../admin/undo-service.ts';
import { counted } from '../base/counted.ts';

export function describeMassDeletion({ bucket, massDeletion }: KeptVersions): string[] {
  if (massDeletion === undefined) return [];
  const { objects, objectsBefore, prefix, sinceMs } = massDeletion;
  const since = `${new Date(sinceMs).toISOString().slice(0, 19)}Z`;
  // The command must be safe to paste into a shell, so it names only the plain directories of the prefix.
  const plain = /^(?:[\w@%+=:,.-]*\/)*/.exec(prefix)?.[0] ?? '';
  return [
    `Bucket ${bucket} has lost ${objects.toLocaleString('en-US')} of its ${counted(objectsBefore, 'object')} since ` +
      `${since}. To get them back, run \`copyset undo s3://${bucket}/${plain} --since ${since}\` in this site. If ` +
      `the deletes were intended, run \`copyset undo s3://${bucket} --accept\`.`,
  ];
}

export function describeGivenUp({ bucket, givenUpAtMs }: KeptVersions): string[] {
  if (givenUpAtMs === undefined) return [];
  return [
    `Some deletes in bucket ${bucket} cannot be undone from this site, because a volume was nearly full or the ` +
      'bucket had more deleted versions than max-log-changes. ' +
      `That last happened at ${new Date(givenUpAtMs).toISOString()}.`,
  ];
}
