/**
 * Moves data to and from a real HDFS while it is in use: a bucket from local disks to HDFS, and a tree of files from
 * HDFS into a bucket.
 */
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { mapBounded } from '../../../src/base/async/promises.ts';
import { utf8 } from '../../../src/base/bytes.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { seededRandom, systemRandom } from '../../../src/base/random.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { openWebHdfs } from '../../../src/clients/webhdfs/open-webhdfs.ts';
import type { WebHdfs } from '../../../src/clients/webhdfs/webhdfs.ts';
import { type RunningHdfs, startHdfs, whyNoHdfs } from '../../../tools/engines/hdfs.ts';
import { findProgram, output } from '../../api/s3/stock-clients/support/presence.ts';
import { S3Client } from '../../support/client.ts';
import { CopysetProgram, type DevProcess, startDev } from '../../support/dev-process.ts';
import { runCommand } from '../../support/run-command.ts';
import { sized } from '../../support/size.ts';

const missing = await whyNoHdfs();
const rclone = findProgram('rclone');
const atOnce = 32;

describe.skipIf(missing !== undefined)(`HDFS${missing === undefined ? '' : `, skipped: ${missing}`}`, () => {
  let folder: string;
  let hdfs: RunningHdfs;
  let files: WebHdfs;
  let dev: DevProcess;
  let client: S3Client;

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-with-hdfs-'));
    [hdfs, dev] = await Promise.all([startHdfs({ dataNodes: 1 }), startDev(join(folder, 'store'))]);
    files = openWebHdfs({ nameNodes: hdfs.nameNodes, user: 'ann', clock: systemClock, random: systemRandom });
    client = new S3Client(dev.ready);
  });
  afterAll(async () => {
    files?.close();
    client?.[Symbol.dispose]();
    await dev?.end();
    await hdfs?.stop();
    await rm(folder, { recursive: true });
  });

  test.skipIf('missing' in rclone)('rclone finds no difference while a bucket moves from disks to HDFS', async () => {
    const local = join(folder, 'models');
    await mkdir(local);
    for (let number = 0; number < sized({ sample: 40, full: 2000 }); number++)
      await writeFile(join(local, `${number}`), seededRandom(number).bytes((number % 40) * 25_000));
    const check = (...args: readonly string[]) =>
      output('path' in rclone ? rclone.path : '', [...args, local, 's3:models'], rcloneEnvironment(dev));
    await check('copy');

    const admin = connectAdmin(join(folder, 'store'));
    await admin.addVolume({
      path: `hdfs://${hdfs.nameNodes.join()}/volume?user=copyset&replication=1`,
      allowUnbalanced: true,
    });
    let isMoving = true;
    const move = Array.fromAsync(
      admin.placeBucket({ bucket: 'models', placement: 'hdfs=1', copies: 1, force: true }),
    ).finally(() => {
      isMoving = false;
    });
    do {
      await check('check', '--download');
      await Promise.race([move, sleep(1_000)]);
    } while (isMoving);
    expect((await move).at(-1)).toMatchObject({ kind: 'move', state: 'done' });
    await check('check', '--download');
    const locations = await Array.fromAsync(admin.objectLocations({ bucket: 'models', key: '39' }));
    expect(locations.flatMap(({ copies }) => copies.map(({ kind }) => kind))).toEqual(['hdfs']);
  });

  test('files are imported with the same names', async () => {
    const { endpoint, accessKeyId, secretAccessKey } = dev.ready;
    const run = (...args: readonly string[]) =>
      runCommand([...args, '--endpoint', endpoint], {
        AWS_ACCESS_KEY_ID: accessKeyId,
        AWS_SECRET_ACCESS_KEY: secretAccessKey,
        XDG_STATE_HOME: folder,
      });
    const url = (path: string) => `hdfs://${hdfs.nameNodes.join()}${path}?user=ann`;
    const names = ['a/b', 'a-b', 'a.c', 'a/b-c/d', 'a/b-c.txt', 'empty', 'ü b%', 'Mu\u0308ller/a'];
    await mapBounded(names, atOnce, (name) => files.write(`/names/${name}`, utf8(name === 'empty' ? '' : name)));
    const imported = await run('import', url('/names'), 's3://names/from hdfs');
    expect(imported).toMatchObject({ err: '', code: 0, last: { copied: names.length, failed: 0 } });
    const objects = await client.list('names');
    expect(objects.map(({ key }) => key)).toEqual(
      ['.copyset/imported', ...names.map((name) => `from hdfs/${name}`)].toSorted(),
    );
  });

  test('an import that was killed continues, and reports what changed meanwhile', async () => {
    const tree = new Map<string, string>();
    const write = async (names: readonly string[], version: string) => {
      for (const name of names) tree.set(name, `${version} of ${name}`);
      await mapBounded(names, atOnce, (name) =>
        files.write(`/tree/${name}`, utf8(tree.get(name) as string), { replace: true }),
      );
    };
    const startImport = (...options: readonly string[]) => {
      const source = `hdfs://${hdfs.nameNodes.join()}/tree?user=ann`;
      return new CopysetProgram(['import', source, 's3://tree', '--json', '--dir', join(folder, 'store'), ...options]);
    };
    const names = Array.from(
      { length: sized({ sample: 200, full: 10_000 }) },
      (_, number) => `${number % 100}/${number}`,
    );
    await write(names, 'version 1');

    const killed = startImport();
    await killed.printed('"copied"');
    killed.signal('SIGKILL');
    expect(await killed.ended).toBeNull();

    const resumed = startImport();
    await resumed.printed('"copied"');
    resumed.signal('SIGSTOP'); // so that all changes are made before its end
    const [changed, deleted, next] = [0, 1, 2].map((rest) => names.filter((_, at) => at % 20 === rest)) as [
      string[],
      string[],
      string[],
    ];
    const added = next.map((name) => `${name}-new`);
    await write(changed, 'version 2');
    await write(added, 'version 1');
    await mapBounded(deleted, atOnce, (name) => files.delete(`/tree/${name}`));
    for (const name of deleted) tree.delete(name);
    resumed.signal('SIGCONT');
    expect(await resumed.ended, resumed.err).toBe(0);
    expect(reportOf(resumed)).toMatchObject({
      failed: 0,
      addedMeanwhile: added.length,
      changedMeanwhile: changed.length,
      deletedMeanwhile: deleted.length,
    });

    const last = startImport('--delete');
    expect(await last.ended, last.err).toBe(0);
    expect(reportOf(last)).toMatchObject({ copied: changed.length + added.length, changedMeanwhile: 0 });
    const objects = await client.list('tree');
    expect(objects.map(({ key }) => key)).toEqual(['.copyset/imported', ...tree.keys()].toSorted());
    await mapBounded([...tree], atOnce, async ([name, content]) =>
      expect((await client.get('tree', name))?.body.toString()).toBe(content),
    );
  });
});

/** The last line. */
function reportOf(program: CopysetProgram): unknown {
  return JSON.parse(program.out.trimEnd().split('\n').at(-1) ?? '');
}

/** `s3:` is the store. */
function rcloneEnvironment({ ready: { endpoint, accessKeyId, secretAccessKey } }: DevProcess): NodeJS.ProcessEnv {
  return {
    PATH: process.env.PATH,
    RCLONE_CONFIG: '/dev/null',
    RCLONE_CONFIG_S3_TYPE: 's3',
    RCLONE_CONFIG_S3_PROVIDER: 'Other',
    RCLONE_CONFIG_S3_ENDPOINT: endpoint,
    RCLONE_CONFIG_S3_ACCESS_KEY_ID: accessKeyId,
    RCLONE_CONFIG_S3_SECRET_ACCESS_KEY: secretAccessKey,
    RCLONE_RETRIES: '1',
  };
}
