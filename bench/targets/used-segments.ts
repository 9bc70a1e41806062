/**
 * Creates reusable segments in a volume, as compaction leaves them after objects were deleted
 * (docs/formats/volume-file.md). Writing to space that was written before is faster, and the limit that is measured
 * does the same.
 */
import { join } from 'node:path';
import { sparePath } from '../../src/store/volume/file/paths.ts';
import { fillFile, openDirect } from './work/fill-file.ts';

const segmentBytes = 256 * 2 ** 20;

/** The volume must be empty and not in use. `bytes` is rounded up to whole segments. */
export async function leaveUsedSegments(volume: string, bytes: number): Promise<void> {
  const count = Math.ceil(bytes / segmentBytes);
  for (let segment = 1; segment <= count; segment++) {
    await using file = await openDirect(join(volume, sparePath(segment)));
    await fillFile(file, segmentBytes);
  }
}
