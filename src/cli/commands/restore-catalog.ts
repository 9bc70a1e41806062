import { mkdtemp, rm } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { managedCatalog } from '../../base/config/value.ts';
import { absoluteLocation, isUrl } from '../../base/config/volume-location.ts';
import { CopysetError } from '../../base/errors.ts';
import { sh } from '../../base/shell.ts';
import { defineCommand, exitCodes } from '../../clients/terminal/command.ts';
import { printCount } from '../../clients/terminal/print.ts';
import { rootKeyOf } from '../../server/server-options.ts';
import type { RestoredCatalog } from '../../store/startup/catalog/restore-catalog.ts';
import { becomeFileOwner } from '../../store/startup/directory/file-owner.ts';
import { makeDirectory } from '../../store/startup/directory/make-directory.ts';
import { refuseRemote } from '../connect-admin.ts';

const settings = ['catalog', 'rootAccessKeyId', 'rootSecretKey', 'rootSecretKeyFile'] as const;

export const catalogRestore = defineCommand({
  name: 'catalog restore',
  text: 'after the loss of the catalog, load the copy that a volume keeps into a new one',
  arguments: [
    { name: 'url', text: 'URL or path of the volume, as in --volumes' },
    { name: 'other', text: 'a volume on another disk of this machine, to rebuild a lost root key', optional: true },
  ],
  options: ['dir', ...settings, 'json'],
  fromServerFile: settings,
  run: async ({ args: [location = '', other], options }, context) => {
    refuseRemote(context, 'catalog restore');
    const { output } = context;
    const directory = resolve(options.dir);
    const url = isUrl(location) ? location : absoluteLocation(location);
    const disk = isUrl(url) ? undefined : url;
    // Only `node init` creates a managed etcd, and it takes the catalog from SQLite.
    const catalog = options.catalog === managedCatalog ? undefined : options.catalog;
    const { keyOfDirectory, keyOfVolumes, writeKeyInto } = await import('../../store/startup/directory/root-key.ts');
    const known = (await rootKeyOf(options)) ?? (await keyOfDirectory(directory));
    const key = known ?? (await keyOfVolumes([disk, other].flatMap((path) => (path ? resolve(path) : []))));
    if (key === undefined) {
      const hint =
        'name a second volume of this machine, set root-access-key-id and root-secret-key-file, or put ' +
        `root-key.json back into ${directory}`;
      throw new CopysetError('request.invalid', "The store's root key is needed", { details: { hint } });
    }
    const { withNewestCopy } = await import('../../features/backup/catalog-copy/read-copy.ts');
    const { restoreCatalog } = await import('../../store/startup/catalog/restore-catalog.ts');
    const { refuseRunningNodes } = await import('../../store/managed-etcd/recovery/running-nodes.ts');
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
    const restored = await withNewestCopy({ url, rootSecret: key.secretAccessKey, workDir }, async (copy) => {
      await refuseRunningNodes(copy.recordsOf('site'));
      const loaded = await restoreCatalog({ ...copy, directory, catalog, disk, onProgress });
      if (known === undefined) await writeKeyInto(directory, key);
      return { storeId: copy.storeId, atMs: copy.atMs, skipped: copy.skipped, ...loaded };
    });
    output.progress('');
    output.value(restored, () =>
      describe(restored, disk !== undefined && catalog === undefined ? stepsOfSite : stepsOf(restored)),
    );
    return exitCodes.ok;
  },
});

const acceptStep = 'Check `copyset status`, and run `copyset catalog accept-old`. No blocks are deleted until then.';
const stepsOfSite = [
  'Run `copyset node init` with this data directory.',
  'Run `copyset node join` on the other machines, with their former disks.',
  acceptStep,
];

function stepsOf({ lostDisks, newDisk }: RestoredCatalog): string[] {
  return [
    'Start the store.',
    'If no other server of this store will run again: copyset catalog take-volumes --other-site-is-gone',
    acceptStep,
    ...lostDisks.map((id, at) => {
      const path = (at === 0 ? newDisk : undefined) ?? 'NEW_DISK';
      return `If that disk is lost: ${sh`copyset volume replace ${id} ${path}`}`;
    }),
  ];
}

function describe({ atMs, skipped }: { atMs: number; skipped: number }, steps: readonly string[]): string {
  const damage = skipped === 0 ? '' : ` ${printCount(skipped)} damaged snapshots were skipped.`;
  const list = steps.map((step) => `  ${step}\n`).join('');
  return `Restored the catalog as of ${new Date(atMs).toISOString()}.${damage} Next:\n${list}`;
}
