/** The mark file of a volume in a directory. Implements mark-file.ts. */
import type { Disk } from '../../disk/disk.ts';
import { readWholeFile, replaceFile } from '../../disk/whole-file.ts';
import { type MarkFile, markFileName } from '../mark-file.ts';

export function fileMark(disk: Disk): MarkFile {
  return {
    read: (options) => readWholeFile(disk, markFileName, options),
    write: (bytes, options) => replaceFile(disk, markFileName, bytes, options),
  };
}
