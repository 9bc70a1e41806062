/** What `status` says about mass deletions, and about deleted versions that were not kept. */

import { counted } from '../../../base/counted.ts';
import { type Issue, issue } from '../../../clients/admin/issues.ts';
import type { KeptVersions } from '../../../clients/admin/undo-service.ts';

export function describeMassDeletion({ bucket, massDeletion }: KeptVersions): Issue[] {
  if (massDeletion === undefined) return [];
  const { objects, objectsBefore, prefix, sinceMs } = massDeletion;
  const since = `${new Date(sinceMs).toISOString().slice(0, 19)}Z`;
  // The command must be safe to paste into a shell, so it names only the plain directories of the prefix.
  const plain = /^(?:[\w@%+=:,.-]*\/)*/.exec(prefix)?.[0] ?? '';
  return [
    issue(
      'data.mass_deletion',
      { buckets: [bucket] },
      (offer) =>
        `Bucket ${bucket} has lost ${objects.toLocaleString('en-US')} of its ` +
        `${counted(objectsBefore, 'object')} since ` +
        `${since}. To get them back, run ${offer(`copyset undo s3://${bucket}/${plain} --since ${since}`)} in ` +
        `this site. If the deletes were intended, run ${offer(`copyset undo s3://${bucket} --accept`)}.`,
    ),
  ];
}

export function describeGivenUp({ bucket, givenUpAtMs }: KeptVersions): Issue[] {
  if (givenUpAtMs === undefined) return [];
  return [
    issue(
      'data.undo_incomplete',
      { buckets: [bucket] },
      `Some deletes in bucket ${bucket} cannot be undone from this site, because a volume was nearly full or the ` +
        'bucket had more deleted versions than max-log-changes. ' +
        `That last happened at ${new Date(givenUpAtMs).toISOString()}.`,
    ),
  ];
}
