/** Says which master keys the objects and backups of a store still need. */

import { throwIfBug } from '../../base/errors.ts';
import type { CommandContext } from '../../clients/terminal/command.ts';
import { describeKeys } from '../../contracts/admin/backup-service.ts';
import type { StoreStatus } from '../../contracts/admin/contract.ts';
import { describeNeeds } from './backup-status.ts';

/** Resolves with undefined if no server answers, or if the caller may not read its status. */
export async function readStatus({ connect }: CommandContext, dir: string): Promise<StoreStatus | undefined> {
  try {
    return await connect(dir).status({});
  } catch (error) {
    throwIfBug(error);
    return undefined;
  }
}

/** Says which keys must not be retired yet. */
export function describeUse(status: StoreStatus | undefined): string {
  if (status === undefined) return 'Keep every key that `copyset status` lists for objects or for backups.';
  const { encryption, backups } = status;
  const ofObjects = describeKeys(encryption?.neededKeys ?? []) || 'no master key';
  const ofBackups = backups === undefined ? '' : ` The backups in ${backups.url} need ${describeNeeds(backups)}.`;
  return `The objects of this site need ${ofObjects}.${ofBackups} Other sites and other backups may need further keys.`;
}
