/** The mark file of a volume in a directory. Implements mark-file.ts. */
import type { Disk } from '../../disk/disk.ts';
import { readWholeFile, replaceFile } from '../../disk/disk.ts';
import { type MarkFile, markFileName } from '../mark-file.ts';

export function fileMark(disk: Disk, fileName = markFileName): MarkFile {
  return {
    read: (options) => readWholeFile(disk, fileName, options),
    write: (bytes, options) => replaceFile(disk, fileName, bytes, options),
  };
}
