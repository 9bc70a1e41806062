/** The commands that need only the S3 API and the admin API of a store. A command line loads only those it can mean. */

import { type Command, commandsOf } from '../../clients/terminal/command.ts';

type Load = () => Promise<Command | readonly Command[]>;

/**
 * Each row has the first words of the commands that it loads. The help lists the commands of one word in this order.
 */
export const everydayFiles: readonly (readonly [words: readonly string[], load: Load])[] = [
  [['status', 'scrub', 'follow'], async () => (await import('./commands/status.ts')).statusCommands],
  [['console'], async () => (await import('./commands/console.ts')).consoleCommand],
  [['bucket'], async () => (await import('./commands/buckets.ts')).bucketCommands],
  [['lifecycle'], async () => (await import('./commands/lifecycle.ts')).lifecycleExplain],
  [['checkpoint'], async () => (await import('./commands/checkpoint-commit.ts')).checkpointCommit],
  [['checkpoint'], async () => (await import('./commands/checkpoints.ts')).checkpointLatest],
  [['checkpoint'], async () => (await import('./commands/checkpoints.ts')).checkpointLs],
  [['checkpoint'], async () => (await import('./commands/checkpoint-rule.ts')).checkpointRule],
  [['checkpoint'], async () => (await import('./commands/checkpoint-keep.ts')).checkpointKeep],
  [['key'], async () => (await import('./commands/keys.ts')).keyCommands],
  [['role'], async () => (await import('./commands/roles.ts')).roleCommands],
  [['ls'], async () => (await import('./commands/ls.ts')).ls],
  [['du'], async () => (await import('./commands/du.ts')).du],
  [['mb', 'rb', 'cp', 'sync', 'mv', 'cat', 'rm'], async () => (await import('./commands/s3.ts')).s3Commands],
  [['wait'], async () => (await import('./commands/wait.ts')).wait],
  [['hub'], async () => (await import('./commands/hub.ts')).hubCommands],
  [['lock'], async () => (await import('./commands/lock.ts')).lockCommands],
  [['warmup'], async () => (await import('./commands/warmup.ts')).warmup],
  [['locate', 'shards', 'extender'], async () => (await import('./commands/scheduling.ts')).schedulingCommands],
  [['bench'], async () => (await import('./commands/bench.ts')).bench],
  [['import'], async () => (await import('./commands/import.ts')).importCommand],
  [['export'], async () => (await import('./commands/export.ts')).exportCommand],
  [['target'], async () => (await import('./commands/targets.ts')).targetCommands],
  [['backup'], async () => (await import('./commands/backups.ts')).backupCommands],
  [['encryption'], async () => (await import('./commands/rewrap.ts')).encryptionRewrap],
  [['cache'], async () => (await import('./commands/cache.ts')).cacheCommands],
  [['volume'], async () => (await import('./commands/volumes.ts')).volumeCommands],
  [['node', 'format'], async () => (await import('./commands/nodes.ts')).nodeCommands],
  [['balancer'], async () => (await import('./commands/balancer.ts')).balancerCommand],
  [['site'], async () => (await import('./commands/sites.ts')).siteCommands],
  [['edge'], async () => (await import('./commands/edges.ts')).edgeCommands],
  [['conflicts'], async () => (await import('./commands/conflicts.ts')).conflicts],
  [['undo'], async () => (await import('./commands/undo.ts')).undo],
  [['failover', 'failback'], async () => (await import('./commands/failover.ts')).failoverCommands],
  [['unreplicated'], async () => (await import('./commands/unreplicated.ts')).unreplicated],
  [['object'], async () => (await import('./commands/object.ts')).objectCommands],
  [['clock'], async () => (await import('./commands/clock.ts')).clockConfirm],
];

/** Loads the everyday commands of these rows, or all of them. */
export async function loadEverydayCommands(rows = everydayFiles): Promise<readonly Command[]> {
  return (await Promise.all(rows.map(([, load]) => load()))).flat();
}

/** Returns the commands with the first word of the arguments, or undefined if these name no everyday command. */
export async function everydayCommandsFor(args: readonly string[]): Promise<readonly Command[] | undefined> {
  const [first = ''] = args;
  const rows = everydayFiles.filter(([words]) => words.includes(first));
  const commands = commandsOf(first, await loadEverydayCommands(rows));
  return commands.some(({ name }) => name.split(' ').every((word, at) => args[at] === word)) ? commands : undefined;
}
