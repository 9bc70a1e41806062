/** The commands that need only the S3 API and the admin API of a store. */

import type { Command } from '../../clients/terminal/command.ts';
import { backupCommands } from './commands/backups.ts';
import { balancerCommand } from './commands/balancer.ts';
import { bench } from './commands/bench.ts';
import { bucketCommands } from './commands/buckets.ts';
import { cacheCommands } from './commands/cache.ts';
import { checkpointCommit } from './commands/checkpoint-commit.ts';
import { checkpointKeep } from './commands/checkpoint-keep.ts';
import { checkpointRule } from './commands/checkpoint-rule.ts';
import { checkpointLatest, checkpointLs } from './commands/checkpoints.ts';
import { clockConfirm } from './commands/clock.ts';
import { conflicts } from './commands/conflicts.ts';
import { consoleCommand } from './commands/console.ts';
import { edgeCommands } from './commands/edges.ts';
import { exportCommand } from './commands/export.ts';
import { failoverCommands } from './commands/failover.ts';
import { hubCommands } from './commands/hub.ts';
import { importCommand } from './commands/import.ts';
import { keyCommands } from './commands/keys.ts';
import { lifecycleExplain } from './commands/lifecycle.ts';
import { lockCommands } from './commands/lock.ts';
import { nodeCommands } from './commands/nodes.ts';
import { objectCommands } from './commands/object.ts';
import { encryptionRewrap } from './commands/rewrap.ts';
import { roleCommands } from './commands/roles.ts';
import { s3Commands } from './commands/s3.ts';
import { schedulingCommands } from './commands/scheduling.ts';
import { siteCommands } from './commands/sites.ts';
import { follow, scrub, status } from './commands/status.ts';
import { targetCommands } from './commands/targets.ts';
import { undo } from './commands/undo.ts';
import { unreplicated } from './commands/unreplicated.ts';
import { volumeCommands } from './commands/volumes.ts';
import { wait } from './commands/wait.ts';
import { warmup } from './commands/warmup.ts';

export const everydayCommands: readonly Command[] = [
  status,
  consoleCommand,
  ...bucketCommands,
  lifecycleExplain,
  checkpointCommit,
  checkpointLatest,
  checkpointLs,
  checkpointRule,
  checkpointKeep,
  ...keyCommands,
  ...roleCommands,
  ...s3Commands,
  wait,
  ...hubCommands,
  ...lockCommands,
  warmup,
  ...schedulingCommands,
  bench,
  importCommand,
  exportCommand,
  ...targetCommands,
  ...backupCommands,
  encryptionRewrap,
  ...cacheCommands,
  ...volumeCommands,
  ...nodeCommands,
  balancerCommand,
  ...siteCommands,
  ...edgeCommands,
  conflicts,
  undo,
  ...failoverCommands,
  unreplicated,
  ...objectCommands,
  scrub,
  follow,
  clockConfirm,
];
