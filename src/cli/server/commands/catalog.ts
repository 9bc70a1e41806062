import { resolve } from 'node:path';
import { readValue } from '../../../base/config/value.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { sh } from '../../../base/shell.ts';
import { type Command, type CommandContext, exitCodes } from '../../../clients/terminal/command.ts';
import { printCount } from '../../../clients/terminal/print.ts';
import type { CatalogService } from '../../../contracts/admin/catalog-service.ts';
import { catalogUrl, managedCatalog } from '../../../contracts/options/values.ts';
import type { JournalReview } from '../../../store/offline/accept-loss.ts';
import { refuseRemote } from '../../common/connect-admin.ts';
import { followProgress } from '../../common/progress.ts';
import { defineCommand } from '../options.ts';
import { catalogAcceptOld, catalogTakeVolumes } from './old-catalog.ts';
import { catalogRecover } from './recover-catalog.ts';
import { catalogReplaceEtcd } from './replace-etcd.ts';
import { catalogRestore } from './restore-catalog.ts';

type JournalLoss = NonNullable<JournalReview['loss']>;

const catalogVerify = defineCommand({
  name: 'catalog verify',
  text: 'verify all records, and compare the journals or members; with --catalog, compare SQLite with that database',
  arguments: [],
  options: ['dir', 'catalog', 'json'],
  fromServerFile: ['catalog'],
  run: async ({ options, origins }, context) => {
    const directory = resolve(options.dir);
    const named = origins.catalog === '--catalog' ? options.catalog : undefined;
    if (named !== undefined) refuseRemote(context, 'catalog verify --catalog');
    const server = named === undefined ? await findServer(options.dir, context) : undefined;
    if (server !== undefined) return followProgress(server.verifyCatalog({}), context);
    const { verifyStoppedCatalog } = await loadOffline();
    return followProgress(await verifyStoppedCatalog(directory, { named, configured: options.catalog }), context);
  },
});

const catalogRebuild = defineCommand({
  name: 'catalog rebuild',
  text: 'rebuild the catalog database from its journals',
  arguments: [],
  options: ['dir', 'json'],
  run: async ({ options }, context) => {
    refuseRemote(context, 'catalog rebuild');
    const server = await findServer(options.dir, context);
    if (server !== undefined) return followProgress(server.rebuildCatalog({}), context);
    const { rebuildStoppedCatalog } = await loadOffline();
    return followProgress(await rebuildStoppedCatalog(resolve(options.dir)), context);
  },
});

const catalogMigrate = defineCommand({
  name: 'catalog migrate',
  text: 'move the metadata to PostgreSQL, etcd or SQLite; stop the store first, unless it runs its own etcd',
  arguments: [{ name: 'target', text: 'URL of the database as in --catalog, or `sqlite`' }],
  options: ['dir', 'catalog', 'json'],
  fromServerFile: ['catalog'],
  run: async ({ args: [target = ''], options }, context) => {
    refuseRemote(context, 'catalog migrate');
    const to = target === 'sqlite' ? undefined : readValue(catalogUrl, target, 'the target');
    const { moveCatalog } = await loadOffline();
    const code = await followProgress(await moveCatalog(resolve(options.dir), { from: options.catalog, to }), context);
    if (options.catalog === managedCatalog && code === exitCodes.ok && !context.output.lines)
      context.output.note(
        'The site serves nothing now. On every node, set the option catalog to this URL, and restart it.',
      );
    return code;
  },
});

const catalogAcceptLoss = defineCommand({
  name: 'catalog accept-loss',
  text: 'show what is lost with too many journals or with damaged records of etcd, and continue if you confirm',
  arguments: [{ name: 'path', text: 'an empty directory on a new disk, if no disk is left', optional: true }],
  options: ['dir', 'catalog', 'force', 'yes', 'json'],
  fromServerFile: ['catalog'],
  question: ({ options }) => `Continue without these ${options.catalog === undefined ? 'journals' : 'records'}?`,
  previews: () => true,
  run: async ({ args: [newDisk], options }, context) => {
    refuseRemote(context, 'catalog accept-loss');
    if (options.catalog !== undefined) {
      const { dropDamagedRecords } = await import('./drop-records.ts');
      return dropDamagedRecords({ ...options, url: options.catalog, directory: resolve(options.dir) }, context);
    }
    const { output } = context;
    const { reviewJournalLoss } = await import('../../../store/offline/accept-loss.ts');
    const { loss, refuseChange, accept } = await reviewJournalLoss(resolve(options.dir));
    if (loss === undefined) {
      output.value({ accepted: false, loss: null }, () => 'The store can start with its journals. Nothing is lost.\n');
      return exitCodes.ok;
    }
    const hasDisk = loss.disksLeft.length > 0 || newDisk !== undefined;
    const preview = `${describeLoss(loss)}\nFirst try to bring back one of these disks.`;
    const isConfirmed = hasDisk && (await context.confirm(preview));
    // A disk may have come back while the question was open.
    if (isConfirmed) await refuseChange();
    const accepted = options.yes || isConfirmed;
    if (accepted) await accept(newDisk);
    const next = nextStep(loss, accepted, newDisk);
    output.value({ accepted, loss, next }, () => (isConfirmed ? `${next}\n` : `${describeLoss(loss)}\n${next}\n`));
    return accepted ? exitCodes.ok : exitCodes.notMet;
  },
});

function nextStep({ disksLeft, lost }: JournalLoss, isAccepted: boolean, newDisk = ''): string {
  const hasDisk = disksLeft.length > 0;
  if (!isAccepted) {
    const how = hasDisk ? 'Add --yes' : 'Stop the server, and add --yes and an empty directory on a new disk';
    return `Nothing was changed. First try to bring back one of these disks. ${how} to continue without them.`;
  }
  if (hasDisk)
    return 'Accepted. A server that is waiting for its journals continues now. Otherwise start or restart it.';
  const replace = sh`copyset volume replace ${lost[0]?.volume ?? 'VOLUME'} ${resolve(newDisk)}`;
  return `Accepted. Start the server, and then run \`${replace}\`. Writes can fail until then.`;
}

function describeLoss({ reason, lost, kept, unusableRevision }: JournalLoss): string {
  const journals = lost.map(({ volume, path, problem }) => `  ${path ?? volume} (${problem})\n`).join('');
  const newest = kept.newestObject === undefined ? '' : `. The newest object in it was written at ${kept.newestObject}`;
  const unusable =
    unusableRevision === undefined
      ? ''
      : `A damaged journal has commits up to revision ${printCount(unusableRevision)}. They are lost.\n`;
  return `The store cannot continue by itself: ${reason}.

Journals that cannot be used:
${journals}
What is left: the ${kept.source} in ${kept.path}, up to revision ${printCount(kept.revision)}${newest}.
${unusable}
What may be lost: everything that was written, changed or deleted after that. Later objects are missing, and objects
that were deleted later are back, some of them unreadable. Usually nothing is lost, because all journals receive every
change. But if the remaining one had failed or fallen behind before the others were lost, it lacks the latest changes.

The journals above will be outdated, even if their disks return.
`;
}

/** Resolves with undefined if no server is running. */
async function findServer(
  directory: string,
  { connect, adminUrls }: CommandContext,
): Promise<CatalogService | undefined> {
  const service = connect(directory);
  if (adminUrls.length > 0) return service;
  try {
    await service.status({});
    return service;
  } catch (error) {
    if (isCopysetError(error, 'catalog.damaged')) return service;
    if (!isCopysetError(error, 'not_serving')) throw error;
    return undefined;
  }
}

function loadOffline() {
  return import('../../../store/offline/stopped-catalog.ts');
}

export const catalogCommands: readonly Command[] = [
  catalogRecover,
  catalogVerify,
  catalogRebuild,
  catalogMigrate,
  catalogAcceptLoss,
  catalogAcceptOld,
  catalogTakeVolumes,
  catalogReplaceEtcd,
  catalogRestore,
];
