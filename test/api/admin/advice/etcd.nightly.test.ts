/** Follows the advice of `status` that needs a real etcd. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { utf8 } from '../../../../src/base/bytes.ts';
import { MiB } from '../../../../src/base/units.ts';
import { openEtcdKv } from '../../../../src/store/kv/etcd/etcd-kv.ts';
import { addEtcdMember, startEtcd, whyNoEtcd } from '../../../../tools/engines/etcd.ts';
import { retrying } from '../../../store/cluster/operated-site.ts';
import { ServedSite } from '../../../store/cluster/served-site.ts';
import { followAdvice, remedyByHand } from '../../../support/advice.ts';
import { TestSite } from '../../../support/joined-sites.ts';

const run = promisify(execFile);

test.skipIf(whyNoEtcd() !== undefined)('an etcd whose file consists of free pages is defragmented', async () => {
  const etcd = await startEtcd(`--quota-backend-bytes=${32 * MiB}`);
  onTestFinished(() => etcd.stop());
  const kv = await openEtcdKv({ endpoints: [etcd.endpoint], prefix: utf8('other/') });
  onTestFinished(() => kv.close());
  const put = (bytes: number) => kv.commit({ put: [{ key: utf8('key'), value: new Uint8Array(bytes) }] });
  const share = async (field: 'fileBytes' | 'usedBytes') => ((await kv.space())?.[field] ?? 0) / (32 * MiB);
  while ((await share('fileBytes')) < 0.82) await put(400_000);
  await put(1);
  await run('etcdctl', ['--endpoints', etcd.endpoint, 'compact', '--physical', `${(await kv.status()).revision}`]);
  await expect.poll(() => put(1).then(() => share('usedBytes'))).toBeLessThan(0.5);
  const rootKey = { rootAccessKeyId: 'ADMIN', rootSecretKey: 'secret-of-the-site' };
  await using site = await TestSite.start('a', { catalog: `etcd://${etcd.endpoint}/site`, ...rootKey });
  await followAdvice('catalog.quota', site.directory, { choose: ['defrag', 'disarm'] });
});

test.skipIf(whyNoEtcd() !== undefined)('a single member is a warning, and a first node counts its copies', async () => {
  await using stack = new AsyncDisposableStack();
  const etcd = stack.adopt(await startEtcd(), (running) => running.stop());
  const site = stack.use(await ServedSite.create(`etcd://${etcd.endpoint}/copyset`));
  const node = await site.start('a', { args: ['--volumes', '2'] });
  const { summary, survives } = await node.status();
  expect(summary).toContain('not safe from a disk failure: the latest metadata has only one copy');
  expect(survives?.summary).toContain('The site stops if a member of etcd fails.');
  const found = await remedyByHand('catalog.no_redundancy', retrying(node), async () => {
    for (const name of ['two', 'three']) stack.defer(await addEtcdMember(etcd, name));
  });
  expect(found.severity).toBe('warning');
});
