/** The key that the documents recommend for a trainer is enough for its run, and reaches no other. */
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { S3 } from '@aws-sdk/client-s3';
import { expect, onTestFinished, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { awsEnvironment } from '../../api/s3/stock-clients/python-tool.ts';
import { output } from '../../api/s3/stock-clients/support/presence.ts';
import { describePython, trainersClient } from '../../features/hub/clients.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runHere, runWithText } from '../../support/run-command.ts';
import { createTrainerKey } from './trainer-key.ts';
import { buildWheel } from './wheel.ts';

async function prepare(site: TestSite) {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-narrow-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  await site.admin.createBucket({ bucket: 'runs' });
  const rules = [['s3://runs/*/step-{step}/', '--last-file', '.metadata'], ['s3://runs/*/epoch={n}-step={step}.ckpt']];
  for (const rule of rules) await runHere('checkpoint', 'rule', ...rule, '--yes', '--dir', site.directory);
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
      `checkpoint ls ${run}`,
      `checkpoint latest ${run}`,
      `checkpoint accept ${run}`,
      'checkpoint accept s3://runs/large/step-1/',
      'checkpoint keep s3://runs/large/step-1/',
      'wait s3://runs/large/step-1/ --timeout 1min',
      `du ${run}`,
    ]) {
      const { code, out, err } = await runWithText(command.split(' '), env, false);
      expect(code, `${command}: ${err}`).toBe(0);
      expect(out + err).not.toContain('large-2');
    }
});

test('the key neither sees nor touches a run whose name begins with its own', async () => {
  await using site = await TestSite.start('a');
  const { credentials } = await prepare(site);
  const s3 = new S3({ endpoint: site.server.endpoint, region: 'us-east-1', credentials });
  onTestFinished(() => s3.destroy());
  const Bucket = 'runs';
  const refused = (httpStatusCode: number) => ({ $metadata: { httpStatusCode } });
  for (const Prefix of [undefined, '', 'large', 'large-2/'])
    await expect(s3.listObjectsV2({ Bucket, Prefix, Delimiter: '/' })).rejects.toMatchObject(refused(403));
  for (const Key of ['large-2', 'large-2/missing', 'large-2/step-1/.metadata']) {
    await expect(s3.headObject({ Bucket, Key })).rejects.toMatchObject(refused(403));
    await expect(s3.putObject({ Bucket, Key, Body: '' })).rejects.toMatchObject(refused(403));
    await expect(s3.deleteObject({ Bucket, Key })).rejects.toMatchObject(refused(403));
  }
  await expect(s3.headObject({ Bucket, Key: 'large' })).rejects.toMatchObject(refused(404));
});

await describePython('the trainers', trainersClient, ({ python }) => {
  test('s3fs, Lightning, DCP and the Python package work in the run', async () => {
    await using site = await TestSite.start('a');
    const { folder, env } = await prepare(site);
    const variables = { ...env, PYTHONPATH: await buildWheel(folder), OMP_NUM_THREADS: '1' };
    await output(python, [join(import.meta.dirname, 'narrow_key.py'), folder], variables);
  }, 300_000);
});
