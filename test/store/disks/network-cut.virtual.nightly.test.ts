/** A server is cut off from its S3 volumes for longer than `lost-after`. */
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { volumesIn } from '../../support/remote-volumes.ts';
import { StoredObjects } from './stored-objects.ts';
import { TcpRelay } from './tcp-relay.ts';
import { withFolder } from './with-folder.ts';

const waiting = { timeout: 180_000, interval: 1000 };

test('volumes with the last copies are kept, others are given up, and all are used when the network returns', () =>
  withFolder(async (folder) => {
    await using engine = await startDev(join(folder, 'engine'), '--volumes', '1');
    const urlOf = await volumesIn(engine.ready, folder);
    const port = Number(new URL(engine.ready.endpoint).port);
    const relays = await Promise.all([1, 2, 3].map(() => TcpRelay.start(port)));
    onTestFinished(() => {
      for (const relay of relays) relay.close();
    });
    await using dev = await startDev(join(folder, 'store'), '--volumes', '3', '--lost-after', '1s');
    const admin = connectAdmin(join(folder, 'store'));
    for (const [at, relay] of relays.entries())
      await admin.addVolume({ path: urlOf(`v${at}`).replace(`:${port}`, `:${relay.port}`), allowUnbalanced: true });
    const objects = new StoredObjects();
    await objects.write(dev, 1);
    await Array.fromAsync(admin.placeBucket({ bucket: 'models', placement: 's3=2', copies: 2, force: true }));
    await objects.write(dev, 30);
    const remote = async () => (await dev.status()).volumes.filter(({ kind }) => kind === 's3');
    const expectRecovery = async () => {
      for (const relay of relays) relay.heal();
      await expect.poll(() => dev.status(), waiting).toMatchObject({ problems: [], underReplicatedBlocks: 0 });
      expect((await remote()).map(({ state }) => state)).toEqual(['active', 'active', 'active']);
      await objects.verify(dev);
      await objects.write(dev, 5);
    };

    for (const relay of relays) relay.cut();
    const isKept = { isLost: false, reason: expect.stringContaining('The store waits for it') };
    await expect.poll(remote, waiting).toMatchObject([isKept, isKept, isKept]);
    await expectRecovery();

    relays[0]?.cut();
    await expect.poll(async () => (await remote()).map(({ isLost }) => isLost), waiting).toEqual([true, false, false]);
    await objects.write(dev, 5);
    await expectRecovery();
  }));
