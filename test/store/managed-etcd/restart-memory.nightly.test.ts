import { CreateBucketCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import { expect, test } from 'vitest';
import { ManagedSite } from './managed-site.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';

skipWithoutEtcd();

const patiently = { timeout: 90_000, interval: 1_000 };
const probe = new URL('count-stores.ts', import.meta.url).href;

test('a node that was expelled frees the memory of its earlier stores', async () => {
  await using site = await ManagedSite.create();
  const [other, node] = [await site.init('a'), await site.join('b')];
  await node.stop();
  const program = node.launch([], { under: ['env', `NODE_OPTIONS=--import=${probe}`] });
  await program.printed('\n');
  await node.s3().send(new CreateBucketCommand({ Bucket: 'models' }));
  const put = () => node.s3().send(new PutObjectCommand({ Bucket: 'models', Key: 'a', Body: 'a'.repeat(100_000) }));
  await expect.poll(put, patiently).toBeDefined();

  for (const restarts of [1, 2]) {
    program.signal('SIGSTOP');
    await expect.poll(async () => (await other.status()).nodes?.[1]?.state, patiently).toBe('down');
    program.signal('SIGCONT');
    await expect.poll(() => program.err.match(/Restarting it/g)?.length, patiently).toBeGreaterThanOrEqual(restarts);
    await expect.poll(put, patiently).toBeDefined();
  }

  const countStores = () => {
    program.signal('SIGUSR2');
    return program.err.match(/Stores in memory: \d+/g)?.at(-1);
  };
  await expect.poll(countStores, { timeout: 45_000, interval: 3_000 }).toBe('Stores in memory: 1');
});
