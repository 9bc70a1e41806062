import { join } from 'node:path';
import { expect, test } from 'vitest';
import { awsEnvironment, pythonToolOn } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient, output } from '../../api/s3/stock-clients/support/presence.ts';
import { startTestS3Api, testKey } from '../../support/s3-api.ts';
import { installTorch } from '../sites/checkpoints/job.ts';

const torch = await installTorch();
const inherited = join(import.meta.dirname, '../hub/inherited.txt');
const packages = ['s3torchconnector[dcp,lightning]', 'pyarrow', '--excludes', inherited];
const writers = 'missing' in torch ? torch : await pythonToolOn(torch, 'checkpoint-writers', packages);

describeClient('s3fs, PyArrow, s3torchconnector and Lightning', writers, ({ python }) => {
  test('leave finished checkpoints complete, and deleted ones absent', { timeout: 300_000 }, async () => {
    await using api = await startTestS3Api();
    const { store } = api.storage;
    const rules = [{ pattern: '*/step-{step}/', lastFile: '.metadata' }, { pattern: '*/epoch={n}-step={step}.ckpt' }];
    for (const rule of rules) await store.changeBucket('bucket', { checkpointRules: { put: { ...rule, keep: 1 } } });
    const endpoint = `http://127.0.0.1:${api.server.address.port}`;
    await output(python, [join(import.meta.dirname, 'writers.py')], awsEnvironment({ endpoint, ...testKey }));
    for (const prefix of ['fsspec/', 'connector/', 'arrow/', 'lightning/', 'plugin/']) {
      const { checkpoints } = await store.listCheckpoints('bucket', { prefix });
      const found = checkpoints.map(({ step, state, keptBecause = 'due' }) => `${step} ${state} ${keptBecause}`);
      expect.soft(found, prefix).toEqual(['1 complete due', '2 complete newest']);
      const latest = await store.latestCheckpoint('bucket', prefix);
      expect.soft(latest, prefix).toMatchObject({ checkpoint: { step: 2 }, warnings: [] });
    }
  });

  test('never make a job resume from a broken or abandoned save', { timeout: 300_000 }, async () => {
    await using api = await startTestS3Api();
    const { store } = api.storage;
    for (const pattern of ['*/step-{step}.pt', '*/step={step}.ckpt', '*/epoch={n}-step={step}.ckpt'])
      await store.changeBucket('bucket', { checkpointRules: { put: { pattern } } });
    const endpoint = `http://127.0.0.1:${api.server.address.port}`;
    await output(python, [join(import.meta.dirname, 'interrupted.py')], awsEnvironment({ endpoint, ...testKey }));
    for (const run of ['fsspec/', 'arrow/', 'connector/']) {
      const warnings = [expect.stringContaining('cut short')];
      expect
        .soft(await store.latestCheckpoint('bucket', run), run)
        .toMatchObject({ checkpoint: { step: 1 }, warnings });
    }
    const url = 's3://bucket/lightning/step=40-v1.ckpt';
    expect(await store.latestCheckpoint('bucket', 'lightning/')).toMatchObject({ checkpoint: { url } });
    const repeated = { url: 's3://bucket/default/epoch=1-step=2.ckpt' };
    expect(await store.latestCheckpoint('bucket', 'default/')).toMatchObject({ checkpoint: repeated });
  });
});
