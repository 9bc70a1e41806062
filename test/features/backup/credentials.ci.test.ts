/** The credentials of a repository may change while a server runs. */
import { writeFile } from 'node:fs/promises';
import { test } from 'vitest';
import { TestSite } from '../../support/joined-sites.ts';
import { backup, backupFolder } from './support.ts';

test('each job reads the credentials of the repository again', async () => {
  const { path } = await backupFolder();
  await using remote = await TestSite.start('remote');
  await remote.client().createBucket({ Bucket: 'backups' });
  const policy = JSON.stringify({ Statement: [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }] });
  const useNewKey = async (name: string) => {
    const { accessKeyId, secretAccessKey } = await remote.admin.createKey({ name, policy });
    await writeFile(
      path('credentials'),
      `[default]\naws_access_key_id=${accessKeyId}\naws_secret_access_key=${secretAccessKey}\n`,
    );
    return accessKeyId;
  };
  const first = await useNewKey('first');
  const backupUrl = `s3://backups/a?endpoint=${remote.server.endpoint}&credentials=${path('credentials')}`;
  await using site = await TestSite.start('a', {
    backupUrl,
    backupKeyFile: path('key'),
    backupSchedule: 'off',
    drillSchedule: 'off',
  });
  await backup('create', '--dir', site.directory);
  await useNewKey('second');
  await remote.admin.removeKey({ accessKeyId: first });
  await backup('create', '--dir', site.directory);
});
