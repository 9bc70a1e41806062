/** Says what an error reveals about a volume. */
import { CopysetError, isCopysetError } from '../../base/errors.ts';

const processLimits = new Set<unknown>(['EMFILE', 'ENFILE', 'ENOMEM']);
/** These errors of system calls are caused by limits or permissions, and say nothing about the disk. */
const otherCauses = new Set<unknown>([...processLimits, 'EACCES', 'EPERM']);

export function isDiskError(error: unknown): boolean {
  if (!isCopysetError(error, 'block.damaged', 'disk.io')) return false;
  return ![error, error.cause].some((each) => isCopysetError(each) && otherCauses.has(each.details.errno));
}

/** Whether a put has failed because of the volume's disk or directory. */
export function isRefusedByDisk(error: unknown): boolean {
  return isCopysetError(error, 'disk.io', 'volume.gone') && !processLimits.has(error.details.errno);
}

/** The error of a check whose volume takes no writes. Without a cause, its writes hang. */
export function cannotWrite(cause?: CopysetError, { isReadable = true } = {}): CopysetError {
  const writes = cause === undefined ? 'its writes make no progress' : `its writes fail (${cause.message})`;
  const message = isReadable ? writes : `${writes}, and it cannot be read`;
  return new CopysetError('disk.io', message, { cause, details: { isReadable } });
}

export function isStillReadable(error: CopysetError | undefined): boolean {
  return error?.details.isReadable === true;
}

/** Whether a check has found that the volume can be read, and that its writes fail instead of hanging. */
export function refusesWrites(error: CopysetError | undefined): boolean {
  return isStillReadable(error) && error?.cause !== undefined;
}
