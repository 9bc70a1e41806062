/** Tells a locked directory from its copies. */
import { stat } from 'node:fs/promises';
import { hostname } from 'node:os';
import { join } from 'node:path';

/**
 * Identifies a locked data directory on this machine. A copy of the directory, or a new one at the same path, has
 * another lock file. The result may change for other reasons, for example in a new container.
 */
export async function identifyHolder(directory: string): Promise<string> {
  const { ino, birthtimeNs } = await stat(join(directory, 'lock'), { bigint: true });
  return `${hostname()}/${ino}/${birthtimeNs}`;
}
