/** Reads and atomically replaces small files. */
import type { CallOptions } from '../../base/async/abort.ts';
import { isCopysetError } from '../../base/errors.ts';
import type { Disk } from './disk.ts';

/** Undefined if the file does not exist. */
export async function readWholeFile(
  disk: Disk,
  path: string,
  options: CallOptions = {},
): Promise<Uint8Array | undefined> {
  try {
    const file = await disk.open(path, 'read', options);
    try {
      const bytes = new Uint8Array(await file.size(options));
      return bytes.subarray(0, await file.read(bytes, 0, options));
    } finally {
      await file.close();
    }
  } catch (error) {
    if (isCopysetError(error, 'disk.not_found')) return undefined;
    throw error;
  }
}

/** Replaces a file atomically and durably. After a crash, the file has either its old or its new content. */
export async function replaceFile(
  disk: Disk,
  path: string,
  bytes: Uint8Array | readonly Uint8Array[],
  options: CallOptions = {},
): Promise<void> {
  const temporary = `${path}.new`;
  await disk.remove(temporary, options);
  const file = await disk.open(temporary, 'create-new', options);
  try {
    await file.write(bytes instanceof Uint8Array ? [bytes] : bytes, 0, options);
    await file.sync(options);
  } finally {
    await file.close();
  }
  await disk.rename(temporary, path, options);
  await disk.syncDirectory(path.split('/').slice(0, -1).join('/'), options);
}
