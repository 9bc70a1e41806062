/**
 * A store with volumes on a local disk, in HDFS and in Ceph. Each of them, and parts of them, are killed while clients
 * read and write, and each is once the only one that is there.
 */
import { mkdir, mkdtemp, open, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { type Quorum, type RunningCeph, startCeph, whyNoCeph } from '../../../tools/engines/ceph.ts';
import { type RunningHdfs, startHdfs, whyNoHdfs } from '../../../tools/engines/hdfs.ts';
import { awsEnvironment, pythonTool } from '../../api/s3/stock-clients/python-tool.ts';
import { output } from '../../api/s3/stock-clients/support/presence.ts';
import { S3Client } from '../../support/client.ts';
import { type DevProcess, startDev } from '../../support/dev-process.ts';
import { bytesOf } from '../../support/load/content.ts';
import { Load, type LoadReport } from '../../support/load/load.ts';
import { sized } from '../../support/size.ts';

const aws = await pythonTool('awscli');
const missing = whyNoCeph() ?? (await whyNoHdfs()) ?? ('missing' in aws ? aws.missing : undefined);
if (missing !== undefined) test.skip(`three engines: skipped: ${missing}`);

const waiting = { timeout: sized({ sample: 240_000, full: 600_000 }), interval: 1_000 };
const kinds = ['ceph', 'hdfs', 'local'] as const;
type Kind = (typeof kinds)[number];
const everywhere = kinds.map((kind) => `${kind}=1`).join();
const shards = sized({ sample: 2, full: 8 });
/** The AWS CLI uploads a file in parts if it has more than 8 MiB. */
const shardBytes = sized({ sample: 9, full: 256 }) * MiB;

describe.skipIf(missing !== undefined)('a store with volumes on a disk, in HDFS and in Ceph', () => {
  let folder: string;
  let ceph: RunningCeph;
  let hdfs: RunningHdfs;
  let dev: DevProcess;
  const admin = () => connectAdmin(join(folder, 'store'));
  const start = () => startDev(join(folder, 'store'), '--lost-after', '1h');

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-three-engines-'));
    await writeModel(join(folder, 'model'));
    [ceph, hdfs, dev] = await Promise.all([startCeph({ monitors: 3, osds: 3, onDisk: true }), startHdfs(), start()]);
    await admin().addVolume({ path: ceph.volume, kind: 'ceph', allowUnbalanced: true });
    await admin().addVolume({ path: hdfs.volume, allowUnbalanced: true });
    await admin().addVolume({ path: join(folder, 'disk'), kind: 'local', allowUnbalanced: true });
    await createBucket('models', everywhere);
  });
  afterAll(async () => {
    await dev?.end();
    await Promise.all([ceph?.stop(), hdfs?.stop()]);
    await rm(folder, { recursive: true });
  });

  /** The log of the store explains the failure. */
  afterEach(({ task }) => {
    if (task.result?.state === 'fail') console.error(dev.err.slice(-20_000));
  });

  /** Each kind in the rule gets one copy. */
  async function createBucket(bucket: string, placement: string): Promise<void> {
    await admin().createBucket({ bucket });
    const copies = placement.split(',').length;
    const [last] = (await Array.fromAsync(admin().placeBucket({ bucket, placement, copies, force: true }))).slice(-1);
    expect(last).toMatchObject({ state: 'done' });
  }

  /** For the disk: it is unplugged. */
  const kill: Readonly<Record<Kind, () => Promise<void>>> = {
    ceph: () => ceph.killAll(),
    hdfs: () => hdfs.killAll(),
    local: () => rename(join(folder, 'disk'), join(folder, 'unplugged')),
  };
  const restore: Readonly<Record<Kind, () => Promise<void>>> = {
    ceph: () => ceph.restartAll(),
    hdfs: () => hdfs.restartAll(),
    local: () => rename(join(folder, 'unplugged'), join(folder, 'disk')),
  };

  /** A failed request is not repeated. */
  function sync(from: string, to: string): Promise<string> {
    const environment = { ...awsEnvironment(dev.ready), AWS_MAX_ATTEMPTS: '1' };
    const python = 'python' in aws ? aws.python : '';
    return output(python, ['-m', 'awscli', 's3', 'sync', '--only-show-errors', from, to], environment);
  }

  async function expectModel(): Promise<void> {
    const copy = join(folder, 'copy');
    await sync('s3://models', copy);
    await output('diff', ['-r', join(folder, 'model'), copy], process.env);
    await rm(copy, { recursive: true });
  }

  /** Writes to the bucket while `work` runs, and for a while after it. Every acknowledged write must be there. */
  async function withLoad(bucket: string, work: () => Promise<void>): Promise<LoadReport> {
    using client = new S3Client(dev.ready);
    const load = new Load({ seed: 1, writers: 4, keysPerWriter: 20, multipartPerMille: 10 }, bucket);
    const stop = new AbortController();
    // The kill meets the full load. After that, pauses leave the processors to the engine that recovers.
    let pausesFromMs = Number.POSITIVE_INFINITY;
    const writing = (async () => {
      while (!stop.signal.aborted) {
        await load.runFor(client, 4, stop.signal);
        if (performance.now() > pausesFromMs) await sleep(500);
      }
    })();
    const expectMore = () => {
      const before = load.report.acknowledged;
      return expect.poll(() => load.report.acknowledged, waiting).toBeGreaterThan(before + 20);
    };
    await expectMore();
    pausesFromMs = performance.now() + 1_000;
    await work().catch((error: unknown) => {
      stop.abort();
      throw error;
    });
    await expectMore();
    stop.abort();
    await writing;
    expect(await load.verify(client)).toEqual([]);
    return load.report;
  }

  /** Every block has a copy in each of the three. */
  async function expectAllReplicas(...buckets: readonly string[]): Promise<void> {
    const problems = async () => {
      const { underReplicatedBlocks, volumes } = await dev.status();
      return { underReplicatedBlocks, inactive: volumes.filter(({ state }) => state !== 'active') };
    };
    await expect.poll(problems, waiting).toEqual({ underReplicatedBlocks: 0, inactive: [] });
    using client = new S3Client(dev.ready);
    for (const bucket of ['models', ...buckets]) {
      for (const { key } of await client.list(bucket)) {
        for await (const { copies } of admin().objectLocations({ bucket, key }))
          expect(copies.map(({ kind, state }) => `${kind} ${state}`).toSorted()).toEqual(
            kinds.map((kind) => `${kind} present`),
          );
      }
    }
  }

  test('stores a model and returns the same bytes', async () => {
    await sync(join(folder, 'model'), 's3://models');
    await expectModel();
    await expectAllReplicas();
  });

  test('a block that is corrupt in Ceph and one that is corrupt in HDFS are found and repaired', async () => {
    // A shard would not do: its header becomes a small block, which Ceph holds inside a pack.
    const object = { bucket: 'corrupted', key: 'one-block' };
    const content = Buffer.from(bytesOf({ seed: shards, bytes: 8 * MiB }));
    await createBucket(object.bucket, everywhere);
    using client = new S3Client(dev.ready);
    await client.put(object.bucket, object.key, content);
    const badCopies = async () => {
      const blocks = await Array.fromAsync(admin().verifyObject(object));
      return blocks.flatMap(({ copies }) => copies.flatMap(({ kind, state }) => (state === 'good' ? [] : [kind])));
    };
    await expect.poll(badCopies, waiting).toEqual([]);
    const blocks = await Array.fromAsync(admin().objectLocations(object));
    await ceph.corrupt(blocks.find(({ holds }) => holds === 'data')?.block ?? '', 100_000);
    expect(await badCopies()).toEqual(['ceph']);
    await expect.poll(badCopies, waiting).toEqual([]);

    const buffer = content.subarray(100_000, 100_400);
    const corrupt = async () => {
      await hdfs.corrupt(buffer); // again, because HDFS replaces a corrupt replica as long as it has a good one
      return await badCopies();
    };
    await expect.poll(corrupt, waiting).toEqual(['hdfs']);
    await expect.poll(badCopies, waiting).toEqual([]);
  });

  describe('loses no acknowledged write of a bucket that is only there', () => {
    test('when the leader of the Ceph monitors is killed', async () => {
      const quorum = async () => (await ceph.ceph('quorum_status')) as Quorum;
      const { quorum_leader_name: leader } = await quorum();
      await createBucket('monitor', 'ceph=1');
      await withLoad('monitor', async () => {
        await ceph.kill(`mon.${leader}`);
        const newLeader = async () => (await quorum().catch(() => undefined))?.quorum_leader_name ?? leader;
        await expect.poll(newLeader, waiting).not.toBe(leader);
      });
      ceph.restart(`mon.${leader}`);
      await expect.poll(async () => (await quorum()).quorum.length, waiting).toBe(3);
    });

    test('when an OSD is killed', async () => {
      const osdsUp = async () => ((await ceph.ceph('osd', 'stat')) as { num_up_osds: number }).num_up_osds;
      await createBucket('osd', 'ceph=1');
      await withLoad('osd', async () => {
        await ceph.kill('osd.0');
        await expect.poll(osdsUp, waiting).toBe(2);
      });
      ceph.restart('osd.0');
      await expect.poll(osdsUp, waiting).toBe(3);
    });

    test('when the active NameNode of HDFS is killed', async () => {
      await createBucket('namenode', 'hdfs=1');
      await withLoad('namenode', () => hdfs.failOver());
    });
  });

  test.each(kinds)('clients get no errors while %s is killed, and its replicas are restored', async (kind) => {
    const bucket = `without-${kind}`;
    await createBucket(bucket, everywhere);
    const report = await withLoad(bucket, async () => {
      const reading = expectModel();
      await kill[kind]();
      await reading;
      await restore[kind]();
    });
    expect(report).toMatchObject({ unanswered: 0, lastFailure: undefined });
    await expectAllReplicas(bucket);
  });

  test('the model can be read from each of the three alone, after a restart', async () => {
    const readWithout = async (...killed: readonly Kind[]) => {
      await dev.end();
      for (const kind of killed) await kill[kind]();
      dev = await start();
      await expectModel();
    };
    const bringBack = async (kind: Kind) => {
      await restore[kind]();
      const state = async () => (await dev.status()).volumes.find((volume) => volume.kind === kind)?.state;
      await expect.poll(state, waiting).toBe('active');
    };
    // In this order, each engine has to start only once.
    await readWithout('hdfs', 'local');
    await bringBack('local');
    await readWithout('ceph');
    await bringBack('hdfs');
    await readWithout('local');
    await bringBack('local');
    await bringBack('ceph');
    await expectAllReplicas();
  }, 1_800_000);
});

function nameOf(shard: number): string {
  return `model-0000${shard + 1}-of-0000${shards}.safetensors`;
}

/** Each shard has one tensor. */
async function writeModel(folder: string): Promise<void> {
  await mkdir(folder);
  for (let shard = 0; shard < shards; shard++) {
    const tensor = { dtype: 'BF16', shape: [shardBytes / 2], data_offsets: [0, shardBytes] };
    const header = Buffer.from(JSON.stringify({ [`layers.${shard}.weight`]: tensor }));
    const headerBytes = Buffer.alloc(8);
    headerBytes.writeBigUInt64LE(BigInt(header.byteLength));
    await using file = await open(join(folder, nameOf(shard)), 'w');
    await file.writev([headerBytes, header, bytesOf({ seed: shard, bytes: shardBytes })]);
  }
}
