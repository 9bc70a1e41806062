/** `copyset encryption rewrap`, and the line of `status` about encryption. */

import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import { describeUse, readStatus } from '../../common/key-use.ts';
import { followProgress } from '../../common/progress.ts';
import { defineCommand } from '../options/table.ts';

export const encryptionRewrap = defineCommand({
  name: 'encryption rewrap',
  text: "wrap the keys of this site's objects with the current keys, without rewriting data",
  arguments: [],
  options: ['dir', 'json'],
  run: async ({ options }, context) => {
    const exitCode = await followProgress(context.connect(options.dir).rewrapKeys({}), context);
    if (!context.output.lines) context.output.note(describeUse(await readStatus(context, options.dir)));
    return exitCode;
  },
});

/** The line of `status`. It is empty until the store has used its master key, unless there is a key service. */
export function describeEncryption({ encryption }: StoreStatus): string {
  const { currentKey, neededKeys = [], keyService } = encryption ?? {};
  const others = neededKeys.filter((id) => id !== currentKey);
  const facts = [
    ...(neededKeys.length > 0 ? [`master key ${currentKey ?? 'missing'}`] : []),
    ...(others.length > 0 ? [`older objects need ${others.join(', ')}`] : []),
    ...(keyService === undefined ? [] : [`key service ${keyService}`]),
  ];
  return facts.length === 0 ? '' : `Encryption: ${facts.join('; ')}\n`;
}
