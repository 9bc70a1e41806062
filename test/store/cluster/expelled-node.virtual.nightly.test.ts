import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { startEtcd } from '../../../tools/engines/etcd.ts';
import { mountDisk } from '../../virtual/files/disk.ts';
import { ServedSite } from './served-site.ts';

const waiting = { timeout: 60_000, interval: 200 };

test('an expelled node keeps its volume open, and a node that opens it says so', async () => {
  await using stack = new AsyncDisposableStack();
  const etcd = stack.adopt(await startEtcd(), (running) => running.stop());
  const site = stack.use(await ServedSite.create(`etcd://${etcd.endpoint}/copyset`));
  const disk = '/mnt/disk';
  const device = mountDisk(disk, 1_024);
  const withVolumes = (volumes: string) => ({ args: ['--volumes', volumes, '--replicas', '1'] });
  const [node, other] = await Promise.all([site.start('a', withVolumes(disk)), site.start('b', withVolumes('0'))]);
  const body = Buffer.alloc(100_000, 'weights');
  await node.client.createBucket('models');
  await node.client.put('models', 'before', body);
  // Each opening writes the file `probe`, and removes it at once.
  const probe = join(disk, 'probe');
  writeFileSync(probe, '');

  node.program.signal('SIGSTOP');
  await expect.poll(() => other.program.err, waiting).toContain('The site continues without it');
  node.program.signal('SIGCONT');
  await expect.poll(() => node.program.err, waiting).toContain('Restarting it');
  await expect.poll(() => node.status(), waiting).toMatchObject({ volumes: [{ state: 'active' }] });
  await expect.poll(async () => (await other.client.get('models', 'before'))?.body.equals(body), waiting).toBe(true);
  await node.client.put('models', 'after', body.subarray(1));
  expect(existsSync(probe)).toBe(true);
  expect(await (await fetch(`${node.metrics}/metrics`)).text()).toMatch(/^copyset_lease_lapses_total [1-9]/m);

  await node.stop();
  device.setDelay(500);
  await site.launch('a', withVolumes(disk));
  const refusal = () => connectAdmin(node.directory).status({}).catch(String);
  await expect.poll(refusal, waiting).toContain('This node is opening its volumes');
  await expect.poll(() => existsSync(probe), waiting).toBe(false);
});
