import { mkdtemp, rm } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { managedCatalog } from '../../../base/config/value.ts';
import { CopysetError } from '../../../base/errors.ts';
import { sh } from '../../../base/shell.ts';
import { defineCommand, exitCodes } from '../../../clients/terminal/command.ts';
import { printCount } from '../../../clients/terminal/print.ts';
import { keyOfDirectory } from '../../../contracts/admin/root-key-file.ts';
import { rootKeyOf } from '../../../contracts/options/secret-files.ts';
import { absoluteLocation, isUrl } from '../../../contracts/storage/volume-location.ts';
import type { RestoredCatalog } from '../../../store/startup/catalog/restore-catalog.ts';
import { becomeFileOwner } from '../../../store/startup/directory/file-owner.ts';
import { makeDirectory } from '../../../store/startup/directory/make-directory.ts';
import { refuseRemote } from '../../common/connect-admin.ts';

const settings = ['catalog', 'rootAccessKeyId', 'rootSecretKey', 'rootSecretKeyFile'] as const;

export const catalogRestore = defineCommand({
  name: 'catalog restore',
  text: 'after the loss of the catalog, load the copy that a volume keeps into a new one',
  arguments: [
    { name: 'url', text: 'URL or path of the volume, as in --volumes' },
    {
      name: 'other',
      text: 'a volume on another disk of this machine, for the root key or a newer copy',
      optional: true,
    },
  ],
  options: ['dir', ...settings, 'json'],
  fromServerFile: settings,
  run: async ({ args: [location = '', other], options }, context) => {
    refuseRemote(context, 'catalog restore');
    const { output } = context;
    const directory = resolve(options.dir);
    const named = isUrl(location) ? location : absoluteLocation(location);
    const others = other ? [resolve(other)] : [];
    // Only `node init` creates a managed etcd, and it takes the catalog from SQLite.
    const catalog = options.catalog === managedCatalog ? undefined : options.catalog;
    const { keyOfVolumes, writeKeyInto } = await import('../../../store/startup/directory/root-key.ts');
    const known = (await rootKeyOf(options)) ?? (await keyOfDirectory(directory));
    const key = known ?? (await keyOfVolumes(isUrl(named) ? others : [named, ...others]));
    if (key === undefined) {
      const hint =
        'name a second volume of this machine, set root-access-key-id and root-secret-key-file, or put ' +
        `root-key.json back into ${directory}`;
      throw new CopysetError('request.invalid', "The store's root key is needed", { details: { hint } });
    }
    const { findNewestDisk, withNewestCopy } = await import('../../../features/backup/catalog-copy/read-copy.ts');
    const { restoreCatalog } = await import('../../../store/startup/catalog/restore-catalog.ts');
    const { refuseRunningNodes } = await import('../../../store/managed-etcd/recovery/running-nodes.ts');
    await makeDirectory(directory);
    await becomeFileOwner(directory);
    await using stack = new AsyncDisposableStack();
    const workDir = await mkdtemp(join(directory, 'restore-'));
    stack.defer(() => rm(workDir, { recursive: true }));
    let done = 0;
    const onProgress = (records: number) => {
      done += records;
      output.progress(`${printCount(done)} records`);
    };
    const place = { url: named, rootSecret: key.secretAccessKey, workDir };
    const onUnreadable = (path: string, { message }: CopysetError) =>
      output.note(`${path} may have a newer copy, which cannot be read: ${message}`);
    const disk = isUrl(named) ? undefined : await findNewestDisk(place, others, onUnreadable);
    const restored = await withNewestCopy({ ...place, url: disk ?? named }, async (copy) => {
      await refuseRunningNodes(copy.recordsOf('site'));
      const loaded = await restoreCatalog({ ...copy, directory, catalog, disk, onProgress });
      if (known === undefined) await writeKeyInto(directory, key);
      return { storeId: copy.storeId, atMs: copy.atMs, skipped: copy.skipped, disk, ...loaded };
    });
    output.progress('');
    output.value(restored, () =>
      describe(restored, disk !== undefined && catalog === undefined ? stepsOfSite : stepsOf(restored)),
    );
    return exitCodes.ok;
  },
});

const takeStep = 'If no other server of this store will run again: copyset catalog take-volumes --other-site-is-gone';
const acceptStep = 'Check `copyset status`, and run `copyset catalog accept-old`. No blocks are deleted until then.';
const stepsOfSite = [
  'Run `copyset node init` with this data directory.',
  'Run `copyset node join` on the other machines, with their former disks.',
  takeStep,
  acceptStep,
];

function stepsOf({ lostDisks, newDisk }: RestoredCatalog): string[] {
  return [
    'Start the store.',
    takeStep,
    acceptStep,
    ...lostDisks.map((id, at) => {
      const path = (at === 0 ? newDisk : undefined) ?? 'NEW_DISK';
      return `If that disk is lost: ${sh`copyset volume replace ${id} ${path}`}`;
    }),
  ];
}

type Origin = { readonly atMs: number; readonly skipped: number; readonly disk: string | undefined };

function describe({ atMs, skipped, disk }: Origin, steps: readonly string[]): string {
  const from = disk === undefined ? '' : ` from ${disk}`;
  const damage = skipped === 0 ? '' : ` ${printCount(skipped)} damaged snapshots were skipped.`;
  const list = steps.map((step) => `  ${step}\n`).join('');
  return `Restored the catalog${from} as of ${new Date(atMs).toISOString()}.${damage} Next:\n${list}`;
}
