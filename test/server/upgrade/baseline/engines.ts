/** The examples of what the drivers keep in other systems: the files of volumes in S3 and HDFS, and a database dump. */
import { execFileSync } from 'node:child_process';
import { realpathSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { present } from '../../../../src/base/assert.ts';
import { utf8 } from '../../../../src/base/bytes.ts';
import { systemClock } from '../../../../src/base/clock.ts';
import { systemRandom } from '../../../../src/base/random.ts';
import { MiB } from '../../../../src/base/units.ts';
import type { StoreId, VolumeId } from '../../../../src/contracts/storage/ids.ts';
import { openCatalogAt } from '../../../../src/store/startup/catalog/catalog-url.ts';
import { openHdfsPlace } from '../../../../src/store/startup/volumes/hdfs-location.ts';
import { driverOf } from '../../../../src/store/startup/volumes/volume-drivers.ts';
import { sealBlock } from '../../../../src/store/volume/stored-form.ts';
import { startHdfs } from '../../../../tools/engines/hdfs.ts';
import { findPostgres } from '../../../../tools/engines/local-postgres.ts';
import { postgres } from '../../../../tools/engines/postgres.ts';
import { S3Client } from '../../../support/client.ts';
import { deleteBlock } from '../../../support/delete-block.ts';
import { startDev } from '../../../support/dev-process.ts';
import { patternOf } from '../small-store.ts';
import { scratchFolder } from './examples.ts';

export const blocks = [
  sealBlock([patternOf({ seed: 1, bytes: 1_000 })], 3),
  sealBlock([patternOf({ seed: 2, bytes: 2 * MiB })], 3),
];
export const deletedBlock = sealBlock([patternOf({ seed: 3, bytes: 1_000 })], 3);
export const entry = { key: utf8('kept'), value: utf8('value') };

export const exampleVolume = {
  storeId: '0123456789abcdef' as StoreId,
  volumeId: 'fedcba9876543210' as VolumeId,
  clock: systemClock,
  random: systemRandom,
  onDamage: () => undefined,
  onProblem: () => undefined,
};

/** An empty place for a volume. The names of files are relative to it. */
type Place = {
  readonly url: string;
  files(): AsyncIterable<readonly [name: string, content: Uint8Array]>;
  write(name: string, content: Uint8Array): Promise<unknown>;
};

/** The service is another Copyset. */
async function placeInS3(stack: AsyncDisposableStack): Promise<Place> {
  const { path } = stack.use(await scratchFolder());
  const { ready } = stack.use(await startDev(join(path, 'service')));
  const client = stack.use(new S3Client(ready));
  await client.createBucket('volume');
  const key = `[default]\naws_access_key_id = ${ready.accessKeyId}\naws_secret_access_key = ${ready.secretAccessKey}\n`;
  await writeFile(join(path, 'key'), key, { mode: 0o600 });
  return {
    url: `s3://volume/v1?endpoint=${ready.endpoint}&credentials=${join(path, 'key')}`,
    write: (name, content) => client.put('volume', `v1/${name}`, content),
    async *files() {
      for (const { key } of await client.list('volume'))
        yield [key.replace('v1/', ''), present(await client.get('volume', key), key).body];
    },
  };
}

async function placeInHdfs(stack: AsyncDisposableStack): Promise<Place> {
  const hdfs = stack.adopt(await startHdfs({ dataNodes: 2 }), (running) => running.stop());
  const url = `hdfs://${hdfs.nameNodes.join()}/v1?user=copyset&replication=2`;
  const client = stack.adopt((await openHdfsPlace(url)).place.client, (opened) => opened.close());
  async function* files(folder = ''): ReturnType<Place['files']> {
    for (const { name, isDirectory } of (await Array.fromAsync(client.list(join('/v1', folder)))).flat()) {
      const path = join(folder, name);
      if (isDirectory) yield* files(path);
      else yield [path, await buffer(client.read(`/v1/${path}`))];
    }
  }
  return { url, files, write: (name, content) => client.write(`/v1/${name}`, content, { replication: 2 }) };
}

export const places = { s3: placeInS3, hdfs: placeInHdfs };

/** Starts an empty PostgreSQL. `run` calls one of its client programs. */
export async function startDatabase(stack: AsyncDisposableStack) {
  const url = stack.adopt(await postgres.start(), (running) => running.stop()).options.catalog as string;
  const programs = dirname(realpathSync(present(findPostgres(), 'PostgreSQL').initdb));
  return { url, run: (name: string, ...args: string[]) => execFileSync(join(programs, name), [...args, url]) };
}

export async function makeEngines(folder: string): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const database = await startDatabase(stack);
  const kv = await openCatalogAt(database.url);
  await kv.commit({ put: [entry, { ...entry, key: utf8('deleted') }] });
  await kv.commit({ delete: [utf8('deleted')] });
  await kv.close();
  database.run('pg_dump', '--no-owner', '--file', join(folder, 'postgres.sql'));

  for (const [engine, start] of Object.entries(places)) {
    const place = await start(stack);
    await driverOf(place.url).create(place.url, exampleVolume);
    const volume = await driverOf(place.url).open(place.url, exampleVolume);
    for (const block of [...blocks, deletedBlock]) await volume.put(block);
    await deleteBlock(volume, deletedBlock.address);
    await volume.close();
    for await (const [name, content] of place.files()) {
      await mkdir(dirname(join(folder, engine, name)), { recursive: true });
      await writeFile(join(folder, engine, name), content);
    }
  }
}
