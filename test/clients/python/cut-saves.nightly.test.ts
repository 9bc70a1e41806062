/** These libraries finish their upload when `torch.save` raises, so a broken file looks like a checkpoint. */
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { awsEnvironment, pythonToolOn } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient, output } from '../../api/s3/stock-clients/support/presence.ts';
import { installTorch } from '../../features/sites/checkpoints/job.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runCommand } from '../../support/run-command.ts';
import { pythonProject } from './wheel.ts';

const torch = await installTorch();
const inherited = join(import.meta.dirname, '../../features/hub/inherited.txt');
const packages = ['s3torchconnector', 'pyarrow', '--excludes', inherited];
const writers = 'missing' in torch ? torch : await pythonToolOn(torch, 'checkpoint-writers', packages);

describeClient('s3fs, PyArrow and s3torchconnector', writers, ({ python }) => {
  test('saves that were cut short are not resumed, and displace no good one', { timeout: 300_000 }, async () => {
    await using site = await TestSite.start('a');
    await site.admin.createBucket({ bucket: 'runs' });
    await output(python, ['-B', join(import.meta.dirname, 'cut_saves.py')], {
      ...awsEnvironment({ endpoint: site.server.endpoint, ...site.server.credentials }),
      PYTHONPATH: join(pythonProject, 'src'),
    });
    const checkpoint = (line: string) => runCommand(['checkpoint', ...line.split(' '), '--dir', site.directory]);
    await checkpoint('rule s3://runs/*/ --keep 3 --grace 0ms --yes');
    for (const run of ['fsspec/', 'arrow/', 'connector/']) {
      const list = async () => (await site.client().listObjectsV2({ Bucket: 'runs', Prefix: `${run}step` })).Contents;
      const left = [2, 3, 4, 5, 6, 7].map((step) => ({ Key: `${run}step-${step}.pt` }));
      await expect.poll(list, { timeout: 120_000 }).toMatchObject(left);
      expect((await checkpoint(`latest s3://runs/${run} --json`)).last).toMatchObject({ step: 4 });
    }
  });
});
