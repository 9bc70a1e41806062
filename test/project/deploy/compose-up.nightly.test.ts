/** Runs deploy/compose/site.yaml in Docker. */
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { installIfPossible } from '../../../tools/engines/debian.ts';
import { DockerDaemon, whyNoDaemon } from './docker.ts';
import { releaseFile } from './release-files.ts';

const missing = whyNoDaemon() ?? installIfPossible('docker-compose', 'docker-compose');
const title = 'three containers form a site, which survives their replacement';
const variables = `COPYSET_SITE_KEY=${'5'.repeat(64)}
COPYSET_ROOT_SECRET_KEY=secret-of-the-compose-test
COPYSET_MASTER_KEY_FILE=/keys/master
`;

test.skipIf(missing !== undefined)(
  missing === undefined ? title : `${title}, skipped: ${missing}`,
  { timeout: 900_000 },
  async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-compose-'));
    onTestFinished(() => rm(folder, { recursive: true }));
    await using daemon = await DockerDaemon.start(join(folder, 'docker'));
    await daemon.docker('load', '--input', await releaseFile('image', folder));
    const file = await readFile(new URL('../../../deploy/compose/site.yaml', import.meta.url), 'utf8');
    await writeFile(join(folder, 'compose.yaml'), file.replaceAll('/mnt/', './'));
    await writeFile(join(folder, '.env'), variables);
    const shell = (command: string) => daemon.run('bash', ['-euc', `cd ${folder} && ${command}`]);
    await shell('install -d -o 1000 keys disk{1,2,3}/copyset');
    await shell('docker run --rm -v $PWD/keys:/keys copyset encryption create-master-key /keys/master');
    const copyset = (command: string) => shell(`docker-compose exec -T copyset2 copyset ${command}`);
    const start = async () => {
      // Tests cannot pull the image of HAProxy.
      await shell('docker-compose up -d copyset1 copyset2 copyset3');
      await expect
        .poll(async () => JSON.parse(await copyset('status --json || true')), { timeout: 240_000, interval: 5_000 })
        .toMatchObject({ safety: 'safe', survives: { nodesForWrites: 1 } });
    };

    await start();
    expect(await copyset('config show')).toContain('/keys/master');
    await copyset('bucket create models');
    await copyset('cp /etc/hostname s3://models/key');
    await shell('docker-compose down');
    await start();
    expect(await copyset('cat s3://models/key')).toBe('copyset2');
  },
);
