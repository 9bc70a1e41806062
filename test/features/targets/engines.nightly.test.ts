/**
 * Real Ceph and real HDFS are down while objects change. Afterwards rclone finds both sides equal.
 */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { mapBounded } from '../../../src/base/async/promises.ts';
import { pick, seededRandom } from '../../../src/base/random.ts';
import { KiB, MiB } from '../../../src/base/units.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { startCeph, whyNoCeph } from '../../../tools/engines/ceph.ts';
import { installIfPossible } from '../../../tools/engines/debian.ts';
import { startHdfs, whyNoHdfs } from '../../../tools/engines/hdfs.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { putInParts } from '../../support/put-in-parts.ts';
import { sized } from '../../support/size.ts';
import { caughtUp, clientOf, statusOf, writeCredentials } from './support.ts';

const outageMs = sized({ sample: 20_000, full: 180_000 });
const keyCount = sized({ sample: 45, full: 150 });
const slowly = { timeout: 600_000, interval: 500 };
const bucket = 'photos';
const noRclone = installIfPossible('rclone', 'rclone');

type Engine = { killAll(): Promise<void>; restartAll(): Promise<void> };

function s3Remote(endpoint: string, { accessKeyId, secretAccessKey }: AccessKey, path: string): string {
  const key = `access_key_id=${accessKeyId},secret_access_key='${secretAccessKey}'`;
  return `:s3,provider=Other,endpoint='${endpoint}',${key}:${path}`;
}

async function surviveOutage(engine: Engine, url: string, remote: () => Promise<string>): Promise<void> {
  await using site = await TestSite.start('a');
  using stack = new DisposableStack();
  const { endpoint, credentials } = site.server;
  const s3 = stack.adopt(clientOf(endpoint, credentials), (client) => client.close());
  const random = seededRandom(1);
  const keys = Array.from({ length: keyCount }, (_, at) => `year ${at % 5}/ü${at % 3}/photo+${at}.jpg`);
  const put = (key: string) => s3.put({ bucket, key }, randomBytes(random.integer(200 * KiB)));
  const change = (key: string) => (random.integer(3) === 0 ? s3.delete({ bucket, key }) : put(key));
  await s3.createBucket(bucket);
  await mapBounded(keys, 8, put);
  await putInParts(s3, { bucket, key: 'parts' }, { content: randomBytes(12 * MiB) });
  await site.admin.addTarget({ name: 'copy', bucket, url, deletes: true });
  await caughtUp(site.admin, 'copy', slowly);

  await mapBounded(keys.slice(0, keyCount / 3), 8, async (key) => void (await change(key)));
  await engine.killAll();
  const downMs = Date.now();
  await putInParts(s3, { bucket, key: 'parts' }, { content: randomBytes(13 * MiB) });
  await s3.put({ bucket, key: 'large' }, randomBytes(40 * MiB));
  for (; Date.now() - downMs < outageMs; await sleep(1_000)) await change(pick(random, keys));
  await expect
    .poll(() => statusOf(site.admin, 'copy'), { ...slowly, timeout: 60_000 })
    .toMatchObject({ state: 'unreachable' });
  const status = await statusOf(site.admin, 'copy');
  console.log(status);
  expect(status?.watermarkMs).toBeLessThan(downMs + 10_000);

  await engine.restartAll();
  await caughtUp(site.admin, 'copy', slowly);
  const sides = [s3Remote(endpoint, credentials, bucket), await remote()];
  const env = { PATH: process.env.PATH, RCLONE_CONFIG: '/dev/null' };
  const { stderr } = await promisify(execFile)('rclone', ['check', '--download', ...sides], { env });
  console.log(stderr.replaceAll(/secret_access_key=\S*/g, ''));
  expect(stderr).toMatch(/ 0 differences found[\s\S]* \d{2,} matching files/);
}

test.skipIf(noRclone ?? whyNoCeph())('a target in Ceph is equal after an outage', async () => {
  await using stack = new AsyncDisposableStack();
  const ceph = stack.adopt(await startCeph({ monitors: 1, osds: 1, onDisk: true }), (each) => each.stop());
  const folder = await mkdtemp(join(tmpdir(), 'copyset-targets-'));
  stack.defer(() => rm(folder, { recursive: true }));
  await stack.adopt(clientOf(ceph.endpoint, ceph), (client) => client.close()).createBucket('copy');
  const file = await writeCredentials(join(folder, 'key'), ceph);
  const url = `s3://copy/below?endpoint=${ceph.endpoint}&credentials=${file}`;
  await surviveOutage(ceph, url, async () => s3Remote(ceph.endpoint, ceph, 'copy/below'));
});

test.skipIf(noRclone ?? (await whyNoHdfs()))('a target in HDFS is equal after an outage', async () => {
  await using stack = new AsyncDisposableStack();
  const hdfs = stack.adopt(await startHdfs({ dataNodes: 1 }), (each) => each.stop());
  const { username } = userInfo();
  const url = `hdfs://${hdfs.nameNodes.join()}/copy?user=${username}&replication=1`;
  // rclone uses the RPC protocol of HDFS, and so shares no code with the target.
  const rpcAddress = async () => {
    for (const node of hdfs.nameNodes) {
      const response = await fetch(`http://${node}/jmx?qry=Hadoop:service=NameNode,name=NameNodeStatus`);
      const { beans } = (await response.json()) as { beans: { State: string; HostAndPort: string }[] };
      if (beans[0]?.State === 'active') return beans[0].HostAndPort;
    }
    throw new Error('no name node is active');
  };
  await surviveOutage(hdfs, url, async () => `:hdfs,namenode='${await rpcAddress()}',username=${username}:/copy`);
});
