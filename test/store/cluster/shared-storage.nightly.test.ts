/** When a node stops, another one uses the volumes that it can reach, and the others once they return. */

import { randomBytes } from 'node:crypto';
import { rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { startEtcd, whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { startHdfs, whyNoHdfs } from '../../../tools/engines/hdfs.ts';
import { ServedSite } from './served-site.ts';

const missing = whyNoEtcd();
const noHdfs = missing ?? (await whyNoHdfs());
const storage = noHdfs === undefined ? 'HDFS and shared disks' : 'shared disks';
const waiting = { timeout: 60_000, interval: 200 };

test.skipIf(missing !== undefined)(
  `a second node takes over ${storage}${missing === undefined ? '' : `, skipped: ${missing}`}`,
  async () => {
    await using stack = new AsyncDisposableStack();
    const hdfs = noHdfs === undefined ? stack.adopt(await startHdfs(), (running) => running.stop()) : undefined;
    const etcd = stack.adopt(await startEtcd(), (running) => running.stop());
    const site = stack.use(await ServedSite.create(`etcd://${etcd.endpoint}/copyset`));
    const [shared, local, config] = ['shared', 'local', 'copyset.yaml'].map((name) => join(site.folder, name)) as [
      string,
      string,
      string,
    ];
    const remote = hdfs?.volume ?? join(site.folder, 'remote');
    const volumes = [remote, shared, local].map((path, at) => ({
      path,
      domain: `site/zone/rack/filer${at}/disk`,
    }));
    await writeFile(config, JSON.stringify({ volumes }));
    const first = await site.start('first', { args: ['--config', config] });
    const second = await site.start('second', { args: ['--config', config] });
    const body = randomBytes(100_000);
    await first.client.createBucket('models');
    await second.client.put('models', 'weights', body);
    await first.stop('SIGKILL');
    await rename(local, `${local}-of-first`);

    const states = async () => (await second.status()).volumes.map(({ path, state }) => `${path} ${state}`).toSorted();
    await expect.poll(states, waiting).toEqual([`${remote} active`, `${shared} active`, `${local} gone`].toSorted());
    expect((await second.client.get('models', 'weights'))?.body.equals(body)).toBe(true);
    await second.client.put('models', 'later', randomBytes(100_000));
    const gone = (await second.status()).volumes.find(({ path }) => path === local);
    expect(gone?.reason).toContain('is used again when it returns');

    await rename(`${local}-of-first`, local);
    await expect.poll(() => second.status(), waiting).toMatchObject({ problems: [], underReplicatedBlocks: 0 });
  },
);
