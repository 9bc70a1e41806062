/**
 * Recognizes DeepSpeed's file `latest`. DeepSpeed reads no commits. It resumes from the folder whose name is in a small
 * file of the run.
 */

export const latestName = 'latest';

const maxBytes = 256;

/** A larger object of that name is somebody's checkpoint. */
export function isLatestFile(run: string, { key, bytes }: { readonly key: string; readonly bytes: number }): boolean {
  return key === run + latestName && bytes <= maxBytes;
}
