/** A single server moves its catalog to etcd, and becomes a site of two nodes that see the same disks. */
import { randomBytes } from 'node:crypto';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { newId, type ProcessId } from '../../../src/contracts/storage/ids.ts';
import { lockCatalog } from '../../../src/store/catalog/catalog-lock.ts';
import { defaultLeaseMs } from '../../../src/store/catalog/lease.ts';
import { openCatalogAt } from '../../../src/store/startup/catalog/catalog-url.ts';
import { startEtcd, whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { S3Client } from '../../support/client.ts';
import { CopysetProgram, copyset, startDev, whenReady } from '../../support/dev-process.ts';

const missing = whyNoEtcd();
const waiting = { timeout: 90_000, interval: 250 };

test.skipIf(missing !== undefined)(
  `two nodes with one configuration take over each other's disks${missing ? `, skipped: ${missing}` : ''}`,
  { timeout: 300_000 },
  async () => {
    await using stack = new AsyncDisposableStack();
    const folder = await mkdtemp(join(tmpdir(), 'copyset-standby-'));
    stack.defer(() => rm(folder, { recursive: true }));
    const etcd = stack.adopt(await startEtcd(), (running) => running.stop());
    const catalog = `etcd://${etcd.endpoint}/copyset`;
    const [active, standby, config] = [join(folder, 'active'), join(folder, 'standby'), join(folder, 'copyset.yaml')];
    const volumes = ['disk1', 'disk2', 'disk3'].map((name) => join(folder, name));
    const body = randomBytes(100_000);
    {
      await using single = await startDev(active, '--volumes', volumes.join());
      using client = new S3Client(single.ready);
      await client.createBucket('models');
      await client.put('models', 'old', body);
    }
    expect(await copyset('catalog', 'migrate', catalog, '--dir', active)).toMatchObject({ code: 0 });

    // Both nodes have this file. It lists the same volumes for both, and has no option for nodes.
    const key = JSON.parse(await readFile(join(active, 'root-key.json'), 'utf8'));
    await writeFile(join(folder, 'secret'), key.secretAccessKey);
    const rootKey = { 'root-access-key-id': key.accessKeyId, 'root-secret-key-file': join(folder, 'secret') };
    const ports = { listen: '127.0.0.1:0', 'metrics-listen': '127.0.0.1:0' };
    await writeFile(config, JSON.stringify({ catalog, volumes, ...rootKey, ...ports }));
    const launch = (directory: string) =>
      stack.adopt(new CopysetProgram(['serve', '--json', '--config', config, '--dir', directory]), async (program) => {
        program.signal('SIGKILL');
        await program.ended;
      });
    const clientOf = async (program: CopysetProgram) =>
      stack.use(new S3Client({ ...(await whenReady(program)).ready, ...key }));

    // A node waits while another process has locked the catalog.
    const kv = stack.adopt(await openCatalogAt(catalog), (open) => open.close());
    const holder = { process: newId<ProcessId>(systemRandom), endpoint: 'http://old:9000' };
    const lock = await lockCatalog({ kv, clock: systemClock, durationMs: defaultLeaseMs, ...holder });
    const newNode = launch(standby);
    await expect
      .poll(() => newNode.err, waiting)
      .toMatch(/locked by http:\/\/old:9000.*when that process has finished/);
    expect(newNode.out).toBe('');
    await lock.release();

    const first = await clientOf(newNode);
    expect((await first.get('models', 'old'))?.body.equals(body)).toBe(true);
    const second = await clientOf(launch(active));
    await second.put('models', 'new', randomBytes(100_000));
    const status = () => connectAdmin(active).status({});
    const usable = volumes.map(() => ({ state: 'active' }));
    const nodes = [{ state: 'up' }, { state: 'up' }];
    await expect.poll(status, waiting).toMatchObject({ nodes, volumes: usable, problems: [] });

    newNode.signal('SIGKILL');
    const hasTakenOver = async () => {
      const { nodes = [], volumes } = await status();
      const running = nodes.filter(({ state }) => state === 'up').map(({ name }) => name);
      return running.length === 1 && volumes.every(({ node, state }) => node === running[0] && state === 'active');
    };
    await expect.poll(hasTakenOver, waiting).toBe(true);
    expect((await second.get('models', 'old'))?.body.equals(body)).toBe(true);
    await second.put('models', 'later', randomBytes(100_000));
    expect((await second.list('models')).map(({ key }) => key)).toEqual(['later', 'new', 'old']);
  },
);
