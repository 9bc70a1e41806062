/** The reasons for which a link stops. Operators read these messages in both sites, so each names its sites. */

import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { orRun } from '../../../contracts/admin/advice.ts';
import { type LinkRemedy, linkRemedies } from '../../../contracts/admin/replication-status.ts';
import { isWriter, type ReplicatedBucket } from '../../../store/catalog/replicated.ts';
import { setAsideBucketName } from './holding-buckets.ts';

export type LinkEnds = { readonly bucket: string; readonly home: string; readonly replica: string };

export function notShared(bucket: string, site: string): CopysetError {
  return stopUntil(
    'failover',
    `Site ${site} no longer replicates bucket ${bucket}. The bucket may have been deleted there, or the site was`,
    `rebuilt. To make another site the home, and give up the writes that only site ${site} had, force a failover`,
    `there ${orRun(cmd`copyset failover ${bucket} --force`)}. To keep a copy as an independent bucket, stop`,
    `replicating in its site ${orRun(cmd`copyset bucket replicate ${bucket} --stop --force`)}`,
  );
}

export function rolesChanged(bucket: string): CopysetError {
  return new CopysetError('conflict', `the sites of bucket ${bucket} have changed`, { details: { reason: 'roles' } });
}

export function haveRolesChanged(error: unknown): boolean {
  return isCopysetError(error, 'conflict') && error.details.reason === 'roles';
}

export function homeWasRestored(bucket: string, home: string): CopysetError {
  return stopUntil(
    'failover',
    `Site ${home} has lost changes of bucket ${bucket} that other sites have received, so it refuses requests. It`,
    `was probably restored from an old copy. Force a failover ${orRun(cmd`copyset failover ${bucket} --force`)}`,
    `in the site whose copy should win: in a replica to keep those changes, or in site ${home} to go back to the`,
    'old copy',
  );
}

/** `what` names something that only the replica has, such as `a version of s3://bucket/key`. */
export function diverged(link: LinkEnds, what: string, { hasDropped = false } = {}): CopysetError {
  const cause = hasDropped
    ? 'It was probably deleted: the home has dropped tombstones that the replica lacked, because they exceeded ' +
      'max-log-bytes or max-log-changes. Restoring such versions after the rejoin would undo their deletes.'
    : 'This happens after a failover, after a restore, and if the replica was an independent bucket.';
  return stopUntil(
    'rejoin',
    `The replica of bucket ${link.bucket} in site ${link.replica} has ${plain(what)} that the home does not know.`,
    cause,
    rejoinAdvice(link),
  );
}

/** A writer cannot rejoin, so it can only wait. */
export function wouldBreakRetention(link: LinkEnds, key: string, { sites }: ReplicatedBucket): CopysetError {
  const lines = [
    `Site ${link.home} has ended the compliance retention of a version of s3://${link.bucket}/${plain(key)}, but by`,
    `the date of site ${link.replica} it still lasts. Check the clocks of both sites. After a long stop, the status of`,
    `site ${link.replica} asks you to confirm the date. The link continues when the retention has ended there`,
  ];
  if (isWriter(sites)) return stop(...lines);
  return stopUntil(
    'wait-or-rejoin',
    `${lines.join(' ')}.`,
    `To set the version aside instead, rejoin in site ${link.replica}`,
    orRun(cmd`copyset bucket rejoin ${link.bucket}`),
  );
}

export function nameTaken(bucket: string, site: string): CopysetError {
  const message = `Site ${site} has another bucket named ${bucket}. Copy what you need from it, and delete it there`;
  return new CopysetError('already_exists', message, { details: { hint: 'or leave that site out' } });
}

export function independentCopy(bucket: string, site: string): CopysetError {
  const { message } = stop(
    `Site ${site} has an independent bucket ${bucket}, which clients may be writing to. In the home, choose the`,
    `bucket's sites again ${orRun(cmd`copyset bucket replicate ${bucket} --sites SITES --force`)}. If you leave`,
    `${site} out, its bucket stays as it is. Otherwise that bucket becomes a replica again: its own writes stop being`,
    'visible, and a rejoin sets them aside',
  );
  return new CopysetError('precondition_failed', message, { details: { reason: 'independent' } });
}

export function isIndependentCopy(error: unknown): boolean {
  return isCopysetError(error, 'precondition_failed') && error.details.reason === 'independent';
}

/**
 * Returns the error for an offer to a site that replicates the bucket under another lineage. That site may have the
 * only current copy, so the message must not advise deleting it.
 */
export function replicatedElsewhere({ name, sites: { self, home } }: ReplicatedBucket): CopysetError {
  const { message } = stop(
    `Site ${self} has a copy of bucket ${name} from an earlier replication with the home ${home}, and that copy may be`,
    `newer than this one. The status of site ${self} says how to keep it. To give it up instead, first stop`,
    `replicating there ${orRun(cmd`copyset bucket replicate ${name} --stop --force`)}`,
  );
  return new CopysetError('already_exists', message);
}

export function unreadableInSource(bucket: string, source: string, key: string): CopysetError {
  return stop(
    `Site ${source} cannot read the data of s3://${bucket}/${plain(key)}, and later changes wait for it. Reconnect`,
    `its volumes in site ${source}; \`copyset status\` there names them. If the data is lost, delete that version of`,
    'the object',
  );
}

/** Reads the code in an error's details or in a report. A code that only a newer release knows counts as none. */
export function remedyOf({ remedy }: { readonly remedy?: unknown }): LinkRemedy | undefined {
  return linkRemedies.find((known) => known === remedy);
}

function rejoinAdvice({ bucket, home, replica }: LinkEnds): string {
  return (
    `Rejoin in site ${replica} ${orRun(cmd`copyset bucket rejoin ${bucket}`)}. That makes the replica equal to the ` +
    `bucket in site ${home}, and moves what only the replica has to bucket ${setAsideBucketName(bucket)}`
  );
}

/** Escapes backticks. Clients choose keys, and a key with backticks would look like a command that we recommend. */
function plain(text: string): string {
  return text.replaceAll('`', '%60');
}

function stopUntil(remedy: LinkRemedy, ...lines: readonly string[]): CopysetError {
  return new CopysetError('site.refused', lines.join(' '), { details: { remedy } });
}

function stop(...lines: readonly string[]): CopysetError {
  return new CopysetError('site.refused', lines.join(' '));
}
