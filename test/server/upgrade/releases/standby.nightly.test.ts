/** Two sites with a standby and an arbiter are upgraded as docs/operating/upgrade.md says, and then fail over. */
import { expect, onTestFinished, test } from 'vitest';
import { startEtcd, whyNoEtcd } from '../../../../tools/engines/etcd.ts';
import { Deployment, rootKey, today } from './deployment.ts';
import { bytesOf } from './fill.ts';
import { expectContent, waiting } from './go-on.ts';
import { whyNoProgram } from './releases.ts';
import { webhookSecret } from './write.ts';

test.for(['6abb0f50', 'dfbf5e47'])('the standby of %s', { timeout: 600_000 }, async (release, { skip }) => {
  const missing = whyNoProgram(release) ?? whyNoEtcd();
  skip(missing !== undefined, missing);
  const etcd = await startEtcd();
  onTestFinished(() => etcd.stop());
  await using all = await Deployment.reserve(release, 'two-sites');
  await all.write('root-secret', rootKey.secretAccessKey);
  await all.write('webhooks/indexer', webhookSecret);
  await all.run(undefined, 'encryption', 'create-master-key', all.path('master-key'));
  const flags = ['--volumes', '3', '--arbiter', `etcd://${etcd.endpoint}/copyset`];
  const startBoth = () => Promise.all([all.start('a', ...flags), all.start('west', ...flags)]);
  const replicate = async (...more: string[]) => {
    const attempt = () => all.attempt('a', 'bucket', 'replicate', 'runs', ...more);
    await expect.poll(attempt, waiting).toEqual({ code: 0, out: expect.anything(), err: expect.anything() });
  };
  using east = all.client('a');
  using west = all.client('west');

  await startBoth();
  const { invitation } = await all.run<{ invitation: string }>('a', 'site', 'invite', 'west', '--as', 'east');
  await all.run('west', 'site', 'join', invitation);
  await east.createBucket('runs');
  await replicate('--sites', 'east,west', '--standby', 'west', '--failover', 'automatic');
  await expect.poll(() => east.put('runs', 'before', bytesOf(1, 100)), waiting).toBeDefined();
  await replicate('--failover', 'manual', '--force');
  await all.stop('a', 'west');

  all.program = today;
  await startBoth();
  await expect.poll(() => east.put('runs', 'after', bytesOf(2, 100)), waiting).toBeDefined();
  await replicate('--failover', 'automatic', '--standby-loss', 'wait');
  for (const member of ['a', 'west'] as const) {
    const issues = async () => JSON.parse((await all.attempt(member, 'status')).out).issues;
    await expect
      .poll(issues, waiting)
      .not.toContainEqual(expect.objectContaining({ code: expect.stringMatching(/arbiter|standby/) }));
  }
  await east.put('runs', 'last', bytesOf(3, 100));

  await all.stop('a');
  await expect.poll(() => west.put('runs', 'alone', bytesOf(4, 100)), waiting).toBeDefined();
  for (const [at, key] of ['before', 'after', 'last'].entries())
    await expectContent(west, `/runs/${key}`, bytesOf(at + 1, 100));
});
