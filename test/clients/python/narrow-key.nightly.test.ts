/** The key that the documents recommend for a trainer is enough for its run, and reaches no other. */
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { S3 } from '@aws-sdk/client-s3';
import { expect, onTestFinished, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { awsEnvironment } from '../../api/s3/stock-clients/python-tool.ts';
import { output } from '../../api/s3/stock-clients/support/presence.ts';
import { describePython, rayClient, rayEnvironment, trainersClient } from '../../features/hub/clients.ts';
import { S3Client } from '../../support/client.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { startGuideStore } from './guide-store.ts';
import { createTrainerKey } from './trainer-key.ts';
import { buildWheel } from './wheel.ts';

async function prepare(site: TestSite) {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-narrow-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  await site.admin.createBucket({ bucket: 'runs' });
  await site.client().putObject({ Bucket: 'runs', Key: 'large-2/step-1/.metadata', Body: 'done' });
  const credentials = await createTrainerKey(site.directory, 'large');
  return { folder, credentials, env: awsEnvironment({ ...credentials, endpoint: site.server.endpoint }) };
}

test('the commands work in the run, with or without a final slash', async () => {
  await using site = await TestSite.start('a');
  const { folder, env } = await prepare(site);
  await mkdir(join(folder, 'run/step-1'), { recursive: true });
  await writeFile(join(folder, 'run/step-1/shard'), Buffer.alloc(70 * MiB));
  await writeFile(join(folder, 'run/step-1/.metadata'), 'done');
  const state = `--state-dir ${folder}/state`;
  for (const run of ['s3://runs/large', 's3://runs/large/'])
    for (const command of [
      `cp -r ${folder}/run/ ${run} ${state}`,
      `sync ${folder}/run/ ${run} ${state}`,
      `cp -r ${run} ${folder}/copy ${state}`,
      `checkpoint commit ${run} --each step-{step}/ --last-file .metadata`,
      'checkpoint commit s3://runs/large/step-1/ --step 1',
      `checkpoint commit ${run} --copied`,
      `checkpoint ls ${run}`,
      `checkpoint latest ${run}`,
      'checkpoint keep s3://runs/large/step-1/',
      'wait s3://runs/large/step-1/ --timeout 1min',
      `du ${run}`,
    ]) {
      const { code, out, err } = await runWithText(command.split(' '), env, false);
      expect(code, `${command}: ${err}`).toBe(0);
      expect(out + err).not.toContain('large-2');
    }
});

test.for(['access-keys.md', 'ml-teams.md'])('the key of %s neither sees nor touches another run', async (page) => {
  const { site, endpoint, key, command } = await startGuideStore('large');
  const credentials = page === 'ml-teams.md' ? key : await createTrainerKey(site.directory, 'large');
  const Bucket = 'runs';
  await site.client().putObject({ Bucket, Key: 'large-2/step-1/.metadata', Body: 'done' });
  await command('checkpoint', 'commit', 's3://runs/large-2/step-1/', '--step', '1');
  const s3 = new S3({ endpoint, region: 'us-east-1', credentials });
  onTestFinished(() => s3.destroy());
  using raw = new S3Client({ ...credentials, endpoint });
  const refused = (httpStatusCode: number) => ({ $metadata: { httpStatusCode } });
  await s3.headBucket({ Bucket });

  const listings = ['list-type=2', 'marker=', 'versions=', 'uploads=', 'copyset-checkpoints=', 'copyset-locks='];
  const views = ['latest', 'one'].map((view) => `copyset-checkpoints=&view=${view}`);
  for (const listing of [...listings, ...views])
    for (const prefix of ['', '&prefix=', '&prefix=large', '&prefix=large-2%2F', '&prefix=large-2%2Fstep-1%2F'])
      for (const limit of ['', '&max-keys=', '&max-keys=1', '&max-keys=0']) {
        // The client signs the query as it is, so it must be sorted.
        const target = `/runs?${`${listing}${prefix}${limit}`.split('&').sort().join('&')}`;
        const { body } = await raw.ask({ method: 'GET', target });
        // A listing of no keys is allowed, and does not even say whether there are any.
        if (limit === '&max-keys=0' && /^(list-type|marker)/.test(listing)) {
          expect(String(body), target).toContain('<IsTruncated>false<');
          expect(String(body), target).not.toMatch(/<(Contents|CommonPrefixes|Next\w+)>/);
        } else expect(String(body), target).toMatch(/<Code>(AccessDenied|InvalidArgument)</);
      }
  const commit = '/runs?copyset-commit=&prefix=large-2%2Fstep-1%2F&step=2';
  expect(String((await raw.ask({ method: 'POST', target: commit })).body)).toContain('AccessDenied');
  for (const Key of ['large-2', 'large-2/missing', 'large-2/step-1/.metadata']) {
    await expect(s3.headObject({ Bucket, Key })).rejects.toMatchObject(refused(403));
    await expect(s3.putObject({ Bucket, Key, Body: '' })).rejects.toMatchObject(refused(403));
    await expect(s3.deleteObject({ Bucket, Key })).rejects.toMatchObject(refused(403));
  }
  await expect(s3.headObject({ Bucket, Key: 'large' })).rejects.toMatchObject(refused(404));
});

await describePython('the trainers', trainersClient, ({ python }) => {
  test.for(['narrow_key.py', 'callbacks.py'])('%s works in the run', { timeout: 300_000 }, async (program) => {
    await using site = await TestSite.start('a');
    const { folder, env } = await prepare(site);
    const variables = { ...env, PYTHONPATH: await buildWheel(folder), OMP_NUM_THREADS: '1' };
    await output(python, [join(import.meta.dirname, program), folder], variables);
  });
});

await describePython('Ray', rayClient, ({ python }) => {
  test('Ray Data and the checkpoints of Ray Train work in the run', async () => {
    await using site = await TestSite.start('a');
    const { folder, env } = await prepare(site);
    await output(python, [join(import.meta.dirname, 'narrow_key_ray.py')], { ...env, ...rayEnvironment(folder) });
  }, 300_000);
});
