/** The cases about backups, targets, exports and the recovery from a second site. */
import assert from 'node:assert/strict';
import { randomBytes, randomInt } from 'node:crypto';
import { mkdir, writeFile } from 'node:fs/promises';
import { KiB, MiB } from '../../src/base/units.ts';
import { installIfPossible } from '../../tools/engines/debian.ts';
import { admin, type Case, command, type Group, page, table } from './case.ts';
import { each, oneCopy, type Store, until } from './store.ts';

async function withBackups(folder: string): Promise<string> {
  await mkdir(`${folder}/backups`);
  await writeFile(`${folder}/backup.key`, randomBytes(32).toString('hex'), { mode: 0o600 });
  const retention = '--backup-schedule off --backup-keep-all 0ms --backup-keep-daily 0 --backup-keep-weekly 0';
  return `${oneCopy} --backup-url ${folder}/backups --backup-key-file ${folder}/backup.key ${retention}`;
}

export const backups: Group = {
  flags: withBackups,
  stages: [
    {
      count: 500,
      unit: 'objects',
      prepare: (store, count) => store.fill('data', count),
      cases: [
        command('backup create'),
        { ...admin('createBackup', {}), feature: 'createBackup without changes' },
        command('backup ls', 'backups s3://data/files/ --backup-key-file backup.key'),
        command('backup verify'),
        admin('verifyBackup', { percent: 100 }),
        admin('restoreBackup', { bucket: 'data', into: 'restored' }),
        command('backup prune', '--yes'),
      ],
    },
    {
      count: 5,
      unit: 'snapshots',
      async prepare(store, count) {
        for (let at = 0; at < count; at++) {
          await store.send('PUT', '/data/changing', `${at}`);
          await admin('createBackup', {}).run(store, count);
        }
      },
      cases: [
        command('backup ls'),
        admin('listBackups', {}),
        page('Backups', '/backups', table('Snapshots')),
        admin('pruneBackups', {}),
      ],
    },
  ],
};

function target(name: string, place: (store: Store) => string): Case {
  const run = async (store: Store) => {
    await store.copyset(`target add ${name} s3://data ${place(store)}`);
    await until(async () => (await store.admin.listTargets()).some((each) => each.name === name && each.watermarkMs));
    await store.admin.removeTarget({ name });
  };
  return { via: 'command', feature: `\`target add\`, until the ${name} has all`, run };
}

const toOther = ({ other, folder }: Store) => `--to-endpoint ${other.ready.endpoint} --to-credentials ${folder}/key`;

export const copies: Group = {
  stages: [
    {
      count: 100,
      unit: 'objects',
      async prepare(store, count) {
        const { accessKeyId, secretAccessKey } = (await store.startOther()).ready;
        const key = `[default]\naws_access_key_id=${accessKeyId}\naws_secret_access_key=${secretAccessKey}\n`;
        await Promise.all([store.write('key', key), store.fill('data', count), store.other.fill('target', 0)]);
      },
      cases: [
        command('export', (store) => `s3://data s3://exported ${toOther(store)}`),
        target('directory', ({ folder }) => `${folder}/target`),
        target('bucket', (store) => `s3://target ${toOther(store)}`),
      ],
    },
    {
      count: 100,
      unit: 'replicated objects',
      async prepare(store, count) {
        const { invitation } = await store.admin.inviteSite({ name: 'west', as: 'east' });
        await (await store.other.startOther()).admin.joinSite({ invitation });
        await store.fill('shared', count);
        await store.copyset('bucket replicate shared --sites west');
      },
      cases: [
        command('site verify'),
        admin('verifySites', {}),
        page('Sites', '/sites', (tab) => tab.getByRole('main').getByText('shared')),
        command('conflicts'),
      ],
    },
    {
      count: 100,
      unit: 'deleted objects',
      async prepare(store) {
        await store.copyset('rm -r s3://shared --yes');
        await until(async () => (await store.other.other.admin.listBuckets())[0]?.objects === 0);
      },
      cases: [
        {
          via: 'command',
          feature: '`undo`',
          async run(store, count) {
            await store.other.other.copyset('undo s3://shared --since 1h');
            assert.equal((await store.client.list('shared')).length, count);
          },
        },
      ],
    },
  ],
};

const restic = (store: Store, line: string) =>
  store.run('restic', ['--repo', 'restic', '--password-file', 'backup.key', ...line.split(' ')]);

/** With the large input, these are 10,000 small files and 1 GiB. Neither tool finds any of the data at its target. */
export const restore: Group = {
  flags: withBackups,
  stages: [
    {
      count: 1000,
      unit: 'files of 8 to 16 KB, and 102 MiB',
      async prepare(store, count) {
        assert.equal(installIfPossible('restic', 'restic'), undefined);
        await store.fill('data', 0);
        const add = (key: string, bytes: Uint8Array) =>
          Promise.all([store.write(`files/${key}`, bytes), store.client.put('data', key, bytes)]);
        await each(count, (name) => add(`small/${name}`, randomBytes(randomInt(8 * KiB, 16 * KiB))));
        for (const name of 'abcd') await add(`large/${name}`, randomBytes(Math.round((256 * MiB * count) / 10_000)));
        await store.copyset('backup create');
        for (const line of ['init', 'backup files']) await restic(store, line);
        await store.startOther();
        await store.run('sync', ['--file-system', '.']);
      },
      cases: [
        { via: 'restic', feature: '`restore`', run: (store) => restic(store, 'restore latest --target restored') },
        {
          via: 'command',
          feature: '`backup restore` into a running store',
          async run({ other }) {
            await other.copyset('backup restore ../backups s3://data --backup-key-file ../backup.key');
          },
        },
      ],
    },
  ],
};
