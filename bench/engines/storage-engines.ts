/**
 * The storage engines of `npm run bench -- engines`: a disk, Ceph and HDFS. To compare another engine, add an entry to
 * `storageEngines`.
 */
import { mkdir, open, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { systemClock } from '../../src/base/clock.ts';
import { systemRandom } from '../../src/base/random.ts';
import { openWebHdfs } from '../../src/clients/webhdfs/open-webhdfs.ts';
import { S3Client } from '../../test/support/client.ts';
import { startCeph, whyNoCeph } from '../../tools/engines/ceph.ts';
import { startHdfs, whyNoHdfs } from '../../tools/engines/hdfs.ts';
import { accessTo, type ObjectAccess } from '../object-rates.ts';

export type RunningStorage = {
  /** The engine without Copyset. */
  readonly direct: ObjectAccess;
  /** Path or URL of a volume in the engine. */
  readonly volume: string;
  stop(): Promise<void>;
};

export type StorageEngine = {
  /** The share of the objects that fits into the engine; all by default. */
  readonly maxShare?: number;
  whyMissing(): string | undefined | Promise<string | undefined>;
  start(folder: string): Promise<RunningStorage>;
};

const bucket = 'direct';

export const storageEngines: Readonly<Record<string, StorageEngine>> = {
  disk: { whyMissing: () => undefined, start: startDisk },
  ceph: { whyMissing: whyNoCeph, start: () => startInCeph({ onDisk: true }) },
  'ceph-in-memory': { maxShare: 1 / 4, whyMissing: whyNoCeph, start: () => startInCeph({ onDisk: false }) },
  hdfs: { whyMissing: whyNoHdfs, start: startInHdfs },
};

/** Files that are synced, as Copyset does. */
async function startDisk(folder: string): Promise<RunningStorage> {
  const files = join(folder, 'files');
  await mkdir(files);
  const put = async (key: string, bytes: Uint8Array) => {
    await using file = await open(join(files, key), 'w');
    await file.writeFile(bytes);
    await file.datasync();
  };
  const get = async (key: string) => (await readFile(join(files, key))).byteLength;
  return { direct: { put, get }, volume: join(folder, 'volume'), stop: async () => undefined };
}

/** On disks, Ceph uses BlueStore, as in production. In memory it is faster, but nothing is durable. */
async function startInCeph({ onDisk }: { readonly onDisk: boolean }): Promise<RunningStorage> {
  const ceph = await startCeph({ monitors: 1, osds: 3, onDisk });
  const client = new S3Client(ceph);
  await client.createBucket(bucket);
  return {
    direct: accessTo(client, bucket),
    volume: ceph.volume,
    stop: async () => {
      client[Symbol.dispose]();
      await ceph.stop();
    },
  };
}

/** With HDFS blocks of the default size. The test cluster has smaller ones. */
async function startInHdfs(): Promise<RunningStorage> {
  const hdfs = await startHdfs();
  const client = openWebHdfs({ nameNodes: hdfs.nameNodes, user: 'copyset', clock: systemClock, random: systemRandom });
  return {
    direct: {
      put: (key, bytes) => client.write(`/direct/${key}`, bytes, { blockBytes: 128 * 2 ** 20 }),
      get: async (key) => Buffer.concat(await Array.fromAsync(client.read(`/direct/${key}`))).byteLength,
    },
    volume: `${hdfs.volume}&blocksize=128`,
    stop: async () => {
      client.close();
      await hdfs.stop();
    },
  };
}
