import { CopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { type Command, exitCodes } from '../../../clients/terminal/command.ts';
import type { AdminService, VolumeCondition, VolumeStatus } from '../../../contracts/admin/contract.ts';
import { absoluteLocation } from '../../../contracts/storage/volume-location.ts';
import { locationOnServer } from '../../common/connect-admin.ts';
import { followProgress } from '../../common/progress.ts';
import { defineCommand } from '../options/table.ts';
import { volumeColumns } from './status.ts';

const volumeLs = defineCommand({
  name: 'volume ls',
  text: 'list the volumes',
  arguments: [],
  options: ['dir', 'json'],
  run: async ({ options }, { connect, output }) => {
    const { volumes } = await connect(options.dir).status({});
    output.rows(volumes, volumeColumns);
    return exitCodes.ok;
  },
});

const volumeAdd = defineCommand({
  name: 'volume add',
  text: 'add a volume: an empty directory, or a place in an S3 service or in HDFS',
  arguments: [
    {
      name: 'path',
      text:
        'a directory on its own disk, whose parent exists, ' +
        's3://BUCKET/PREFIX?endpoint=URL&credentials=FILE or hdfs://HOST/PATH',
    },
  ],
  options: ['weight', 'domain', 'kind', 'allowUnbalanced', 'force', 'dir', 'json'],
  run: async ({ args: [path = ''], options: { dir, weight, domain, kind, allowUnbalanced, force } }, context) => {
    const input = {
      path: locationOnServer(path, context),
      ...(weight && { weight }),
      ...(domain && { domain }),
      ...(kind && { kind }),
      ...(allowUnbalanced && { allowUnbalanced }),
      ...(force && { force }),
    };
    const added = await context.connect(dir).addVolume(input);
    context.output.rows([added], volumeColumns);
    if (added.sharesDiskWith !== undefined) context.terminal.err(sharedDiskWarning(added.path, added.sharesDiskWith));
    return exitCodes.ok;
  },
});

function sharedDiskWarning(path: string, other: string): string {
  return (
    `Warning: ${path} is on the same file system as ${other}. If its disk is not mounted, undo this with ` +
    `${cmd`copyset volume drain ${path}`} and ${cmd`copyset volume forget ${path}`}.\n`
  );
}

const volumeDrain = defineCommand({
  name: 'volume drain',
  text: 'move all blocks of a volume to other volumes, so that it can be removed',
  arguments: [{ name: 'volume', text: 'name from `volume ls`, path or id' }],
  options: ['force', 'dir', 'json'],
  run: async ({ args: [volume = ''], options }, context) => {
    const service = context.connect(options.dir);
    const { id, volumes } = await findVolume(service, volume);
    const input = { volume: id, ...(options.force && { force: true }) };
    return followProgress(service.drainVolume(input), context, volumes);
  },
});

const volumeSet = defineCommand({
  name: 'volume set',
  text: 'change the weight of a volume, or its kind, which placement rules refer to',
  arguments: [{ name: 'volume', text: 'name from `volume ls`, path or id' }],
  options: ['weight', 'kind', 'force', 'dir', 'json'],
  run: async ({ args: [volume = ''], options: { dir, weight, kind, force } }, { connect, output }) => {
    if (kind === undefined && weight === undefined)
      throw new CopysetError('request.invalid', 'nothing to change: use --weight or --kind');
    const service = connect(dir);
    const { id } = await findVolume(service, volume);
    output.rows(
      [
        await service.setVolume({
          volume: id,
          ...(weight && { weight }),
          ...(kind && { kind }),
          ...(force && { force }),
        }),
      ],
      volumeColumns,
    );
    return exitCodes.ok;
  },
});

const volumeReweight = defineCommand({
  name: 'volume reweight',
  text: 'spread the data in proportion to the capacities of the volumes; weights that you have set stay',
  arguments: [{ name: 'volume', text: 'a volume whose weight should follow its capacity again', optional: true }],
  options: ['dir', 'json'],
  run: async ({ args: [volume], options }, { connect, output }) => {
    const service = connect(options.dir);
    const input = volume === undefined ? {} : { volume: (await findVolume(service, volume)).id };
    output.rows(await service.reweightVolumes(input), volumeColumns);
    return exitCodes.ok;
  },
});

const volumeRetire = defineCommand({
  name: 'volume retire',
  text: 'stop using a broken volume and re-replicate its blocks to other volumes',
  arguments: [{ name: 'volume', text: 'name from `volume ls`, path or id' }],
  options: ['force', 'dir', 'json'],
  run: async ({ args: [volume = ''], options }, context) => {
    const service = context.connect(options.dir);
    const { id, volumes } = await findVolume(service, volume);
    const input = { volume: id, ...(options.force && { force: true }) };
    return followProgress(service.retireVolume(input), context, volumes);
  },
});

const volumeReplace = defineCommand({
  name: 'volume replace',
  text: 'replace a volume with a new disk: restore its copies there, then forget the old volume',
  arguments: [
    { name: 'volume', text: 'name, path or id of the old volume' },
    { name: 'path', text: 'an empty directory on the new disk; by default the path of the old volume', optional: true },
  ],
  options: ['force', 'dir', 'json'],
  run: async ({ args: [volume = '', path], options }, context) => {
    const service = context.connect(options.dir);
    const { id, volumes } = await findVolume(service, volume, { isLeaving: true });
    const input = { volume: id, ...(path === undefined ? {} : { path: locationOnServer(path, context) }) };
    return followProgress(service.replaceVolume({ ...input, ...(options.force && { force: true }) }), context, volumes);
  },
});

const volumeForget = defineCommand({
  name: 'volume forget',
  text: 'remove a drained, retired or lost volume from the store, unless it may have the only copy of a block',
  arguments: [{ name: 'volume', text: 'name from `volume ls`, path or id' }],
  options: ['dir', 'json'],
  question: ({ args: [volume] }) => `Remove volume ${volume} from the store for good?`,
  run: async ({ args: [volume = ''], options }, context) => {
    const service = context.connect(options.dir);
    const { id, volumes } = await findVolume(service, volume, { isLeaving: true });
    return followProgress(service.forgetVolume({ volume: id }), context, volumes);
  },
});

const volumeHeal = defineCommand({
  name: 'volume heal',
  text: 'find and restore the copies that are missing on a volume, or on all volumes',
  arguments: [{ name: 'volume', text: 'name from `volume ls`, path or id; by default all volumes', optional: true }],
  options: ['dir', 'json'],
  run: async ({ args: [volume], options }, context) => {
    const service = context.connect(options.dir);
    const input = volume === undefined ? {} : { volume: (await findVolume(service, volume)).id };
    return followProgress(service.healVolume(input), context, (await service.status({})).volumes);
  },
});

/** The shortest id prefix that selects a volume. A mistyped name, such as `d5`, must not match an id by chance. */
const minIdLength = 4;
const inUse: readonly VolumeCondition[] = ['active', 'full'];

/**
 * Finds a volume by its name, its path, its id, or the start of its id. Also returns all volumes. After a disk has been
 * replaced, the old and the new volume have the same path. `isLeaving` then selects the old volume.
 */
async function findVolume(
  service: AdminService,
  text: string,
  { isLeaving = false }: { readonly isLeaving?: boolean } = {},
): Promise<{ readonly id: string; readonly volumes: readonly VolumeStatus[] }> {
  const { volumes } = await service.status({});
  const atPath = volumes.filter(({ path }) => path === absoluteLocation(text));
  const preferred = atPath.filter(({ state }) => inUse.includes(state) !== isLeaving);
  const byId = volumes.filter(({ id }) => text.length >= minIdLength && id.startsWith(text));
  const byName = volumes.filter(({ name }) => name === text);
  const found = [byName, preferred, atPath, byId].find(({ length }) => length > 0) ?? [];
  const [volume] = found;
  if (volume !== undefined && found.length === 1) return { id: volume.id, volumes };
  const problem = volume === undefined ? `no volume matches "${text}"` : `"${text}" matches several volumes`;
  const known = volumes.map(({ name, path }) => `\n  ${name}  ${path}`).join('');
  throw new CopysetError('request.invalid', `${problem}. Volumes of this store:${known}`);
}

export const volumeCommands: readonly Command[] = [
  volumeLs,
  volumeAdd,
  volumeDrain,
  volumeSet,
  volumeReweight,
  volumeRetire,
  volumeReplace,
  volumeForget,
  volumeHeal,
];
