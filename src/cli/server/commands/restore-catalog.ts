import { resolve } from 'node:path';
import type { CopysetError } from '../../../base/errors.ts';
import { sh } from '../../../base/shell.ts';
import { exitCodes } from '../../../clients/terminal/command.ts';
import { printCount } from '../../../clients/terminal/print.ts';
import { rootKeyOf } from '../../../contracts/options/secret-files.ts';
import { managedCatalog } from '../../../contracts/options/values.ts';
import { absoluteLocation, isUrl } from '../../../contracts/storage/volume-location.ts';
import type { RestoredCopy } from '../../../store/offline/stopped-catalog.ts';
import { refuseRemote } from '../../common/connect-admin.ts';
import { defineCommand } from '../options.ts';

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
    const rootKey = await rootKeyOf(options);
    const { findNewestDisk, withNewestCopy } = await import('../../../features/backup/catalog-copy/read-copy.ts');
    const { restoreFromVolume } = await import('../../../store/offline/stopped-catalog.ts');
    let done = 0;
    const onProgress = (records: number) => {
      done += records;
      output.progress(`${printCount(done)} records`);
    };
    const onUnreadable = (path: string, { message }: CopysetError) =>
      output.note(`${path} may have a newer copy, which cannot be read: ${message}`);
    const restored = await restoreFromVolume({
      directory,
      catalog,
      rootKey,
      named,
      others,
      onProgress,
      withNewestCopy,
      findNewestDisk: (place) => findNewestDisk(place, others, onUnreadable),
    });
    const { disk } = restored;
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

function stepsOf({ lostDisks, newDisk }: RestoredCopy): string[] {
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

function describe({ atMs, skipped, disk }: RestoredCopy, steps: readonly string[]): string {
  const from = disk === undefined ? '' : ` from ${disk}`;
  const damage = skipped === 0 ? '' : ` ${printCount(skipped)} damaged snapshots were skipped.`;
  const list = steps.map((step) => `  ${step}\n`).join('');
  return `Restored the catalog${from} as of ${new Date(atMs).toISOString()}.${damage} Next:\n${list}`;
}
