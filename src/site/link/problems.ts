/** The reasons for which a link stops. Operators read these messages in both sites, so each names its sites. */
import { CopysetError, isCopysetError } from '../../base/errors.ts';

export type LinkEnds = { readonly bucket: string; readonly home: string; readonly replica: string };

const setAsideSuffix = '.unreplicated';
const maxBucketNameLength = 63;

/** Returns the name of the bucket to which a rejoin moves the versions that the home does not know. */
export function setAsideBucketName(bucket: string): string {
  return bucket.slice(0, maxBucketNameLength - setAsideSuffix.length).replace(/[.-]+$/, '') + setAsideSuffix;
}

export function notShared(bucket: string): CopysetError {
  return stop(
    `The home no longer replicates bucket ${bucket} to this replica. The bucket may have been deleted there, or the`,
    'home was rebuilt or restored from an old copy. To keep the replica as an independent bucket, run',
    `\`copyset bucket replicate ${bucket} --stop\` in the replica's site`,
  );
}

export function isHomeRestored(error: unknown): boolean {
  return isCopysetError(error, 'site.refused') && error.details.reason === 'restored-home';
}

export function homeWasRestored(link: LinkEnds): CopysetError {
  const { message } = stop(
    `Site ${link.home} has lost changes of bucket ${link.bucket} that site ${link.replica} has received. It was`,
    `probably restored from an old copy. ${rejoinAdvice(link)}. To keep the replica as it is instead, run`,
    `\`copyset bucket replicate ${link.bucket} --stop\` there`,
  );
  return new CopysetError('site.refused', message, { details: { reason: 'restored-home' } });
}

/** `what` names something that only the replica has, such as `a version of "key"`. */
export function diverged(link: LinkEnds, what: string): CopysetError {
  return stop(
    `The replica of bucket ${link.bucket} in site ${link.replica} has ${what} that the home does not know. One of the`,
    `two sites was restored from an old copy, or the replica was an independent bucket. ${rejoinAdvice(link)}`,
  );
}

export function independentCopy(bucket: string, site: string): CopysetError {
  const { message } = stop(
    `Site ${site} has an independent bucket ${bucket}, which clients may be writing to. Run \`copyset bucket replicate`,
    `${bucket}\` in the home with a list of sites that leaves ${site} out. If it is a former replica that should`,
    'become one again, add --force instead: its own writes then stop being visible, and a rejoin sets them aside',
  );
  return new CopysetError('precondition_failed', message);
}

export function unreadableInHome({ bucket, home }: LinkEnds, key: string): CopysetError {
  return stop(
    `Site ${home} cannot read the data of s3://${bucket}/${key}, and later changes wait for it. Reconnect its volumes`,
    `in site ${home}; \`copyset status\` there names them. If the data is lost, delete that version of the object`,
  );
}

function rejoinAdvice({ bucket, home, replica }: LinkEnds): string {
  return (
    `Run \`copyset bucket rejoin ${bucket}\` in site ${replica}. It makes the replica equal to the bucket in site ` +
    `${home}, and moves what only the replica has to bucket ${setAsideBucketName(bucket)}`
  );
}

function stop(...lines: readonly string[]): CopysetError {
  return new CopysetError('site.refused', lines.join(' '));
}
