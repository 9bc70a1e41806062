import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { hubEndpoint } from '../../../src/contracts/hub/layout.ts';
import { makeToken } from '../../../src/contracts/hub/tokens.ts';
import { awsEnvironment } from '../../api/s3/stock-clients/python-tool.ts';
import { output } from '../../api/s3/stock-clients/support/presence.ts';
import { describePython, hubEnvironment, trainersClient } from '../../features/hub/clients.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { buildWheel } from './wheel.ts';

await describePython('the trainers', trainersClient, ({ python }) => {
  test('the callbacks record their data and notes, and refuse a branch before the first step', async () => {
    await using site = await TestSite.start('a');
    const folder = await mkdtemp(join(tmpdir(), 'copyset-callbacks-'));
    onTestFinished(() => rm(folder, { recursive: true }));
    for (const bucket of ['runs', 'models']) await site.admin.createBucket({ bucket });
    const { endpoint, credentials } = site.server;
    const token = makeToken(credentials, credentials.secretAccessKey, 'models');
    const variables = {
      ...awsEnvironment({ ...credentials, endpoint }),
      ...hubEnvironment({ endpoint: hubEndpoint(endpoint, 'models'), token, home: join(folder, 'hf') }),
      PYTHONPATH: await buildWheel(folder),
      OMP_NUM_THREADS: '1',
    };
    const program = join(import.meta.dirname, 'callback_data.py');
    expect(await output(python, [program, folder], variables)).toContain('recorded');
  }, 300_000);
});
