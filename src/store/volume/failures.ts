/** Says what an error reveals about a volume. */
import { CopysetError, isCopysetError } from '../../base/errors.ts';

/** These errors of system calls are caused by limits or permissions, and say nothing about the disk. */
const otherCauses = new Set<unknown>(['EMFILE', 'ENFILE', 'ENOMEM', 'EACCES', 'EPERM']);

export function isDiskError(error: unknown): boolean {
  if (!isCopysetError(error, 'block.damaged', 'disk.io')) return false;
  return ![error, error.cause].some((each) => isCopysetError(each) && otherCauses.has(each.details.errno));
}

/** The error of a check whose volume can only be read. Without a cause, its writes hang. */
export function cannotWrite(cause?: CopysetError): CopysetError {
  const message = cause === undefined ? 'its writes make no progress' : `its writes fail (${cause.message})`;
  return new CopysetError('disk.io', message, { cause, details: { isReadable: true } });
}

export function isStillReadable(error: CopysetError | undefined): boolean {
  return error?.details.isReadable === true;
}
