/** Keeps the lines of the audit log that no running server can write to its stream, in a file of the data directory. */
import { existsSync } from 'node:fs';
import { constants, open, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../../../base/units.ts';
import { actAs, fileOwnerBelowRoot } from './file-owner.ts';

const fileName = 'audit.log';

/** A running server adds nothing to a full file, so that its clients cannot fill the disk. */
export async function freeBytesOfAuditFile(directory: string): Promise<number> {
  const found = await stat(join(directory, fileName)).catch(() => undefined);
  return 256 * MiB - (found?.size ?? 0);
}

export async function appendToAuditFile(directory: string, lines: string): Promise<void> {
  const { O_WRONLY, O_APPEND, O_CREAT, O_NOFOLLOW } = constants;
  using _ = actAs(await fileOwnerBelowRoot(directory));
  await using file = await open(join(directory, fileName), O_WRONLY | O_APPEND | O_CREAT | O_NOFOLLOW, 0o600);
  await file.appendFile(lines);
  await file.sync();
}

/** Whether a command may add lines. The directory of a store in another format must stay as it is. */
export async function hasOwnStore(directory: string): Promise<boolean> {
  if (!existsSync(join(directory, 'store.json'))) return false;
  const { refuseOtherFormat } = await import('./open-directory.ts');
  return await refuseOtherFormat(directory).then(
    () => true,
    () => false,
  );
}
