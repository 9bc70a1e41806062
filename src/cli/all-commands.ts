/** All commands but the planner's. The help lists those with the same first word in this order. */

import type { Command } from '../clients/terminal/command.ts';
import { loadEverydayCommands } from './client/everyday-commands.ts';
import { serverCommands } from './server/server-commands.ts';

/** Where the two kinds share their first word, these come first, then those of the server, and then the rest. */
const listedFirst: readonly Command['name'][] = [
  'edge add',
  'backup create-key',
  'backup create',
  'backup ls',
  'backup restore',
  'backup verify',
  'backup prune',
];

const rankOf = ({ name }: Command) => (listedFirst.includes(name) ? listedFirst.indexOf(name) : listedFirst.length);

export const commands: readonly Command[] = [...serverCommands, ...(await loadEverydayCommands())].toSorted(
  (left, right) => rankOf(left) - rankOf(right),
);
