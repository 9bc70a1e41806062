/** The commands that start, set up, examine or rescue a server, or that work on its files. */

import type { Command } from '../../clients/terminal/command.ts';
import { withAudit } from './audit-commands.ts';
import { repositoryCommands } from './commands/backup/commands.ts';
import { catalogCommands } from './commands/catalog.ts';
import { configShow, configVerify } from './commands/config.ts';
import { dev } from './commands/dev.ts';
import { doctor } from './commands/doctor.ts';
import { encryptionCommands } from './commands/encryption.ts';
import { newNodeCommands } from './commands/new-nodes.ts';
import { serve } from './commands/serve.ts';
import { edgeServe } from './commands/serve-edge.ts';

export const serverCommands: readonly Command[] = [
  dev,
  serve,
  configShow,
  configVerify,
  doctor,
  ...encryptionCommands,
  ...newNodeCommands,
  ...catalogCommands,
  edgeServe,
  ...repositoryCommands,
].map(withAudit);
