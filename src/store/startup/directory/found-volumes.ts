/**
 * Tells the recovery commands where the volumes are, while a server without store.json waits for journals. Writing
 * store.json that early would shut out a disk that the operator brings back for the next start.
 */

import { parseCheckedJson, printCheckedJson } from '../../../contracts/storage/checked-json.ts';
import type { Disk } from '../../disk/disk.ts';
import { readWholeFile, replaceFile } from '../../disk/disk.ts';

const fileName = 'found-volumes.json';

export async function noteFoundVolumes(home: Disk, paths: readonly string[]): Promise<void> {
  await replaceFile(home, fileName, printCheckedJson({ paths }));
}

/** Returns no paths if the file is missing or damaged. */
export async function readFoundVolumes(home: Disk): Promise<readonly string[]> {
  const bytes = await readWholeFile(home, fileName);
  return (bytes && parseCheckedJson<{ paths: string[] }>(bytes).paths) ?? [];
}

export async function forgetFoundVolumes(home: Disk): Promise<void> {
  if ((await home.stat(fileName)) !== undefined) await home.remove(fileName);
}
