/** Trains a model with the example of docs/operating/scheduling.md, in two processes that read from their own nodes. */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import type { ShardPlan } from '../../../src/cli/client/scheduling/shard-plan.ts';
import { freePort } from '../../../tools/engines/child.ts';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { awsEnvironment } from '../../api/s3/stock-clients/python-tool.ts';
import { output } from '../../api/s3/stock-clients/support/presence.ts';
import { installTorch } from '../../features/sites/checkpoints/job.ts';
import { withEtcd } from '../../store/cluster/operated-site.ts';
import { ServedSite } from '../../store/cluster/served-site.ts';
import { runCommand } from '../../support/run-command.ts';
import { startNodes } from './support.ts';

const files = 40;
const samplesIn = (file: number) => 50 + 7 * file;
const writeDataSet = `
import s3fs, torch
store = s3fs.S3FileSystem()
for at, samples in enumerate(${JSON.stringify(Array.from({ length: files }, (_, at) => samplesIn(at)))}):
    inputs = torch.randn(samples, 8)
    with store.open(f"data/train/{at}", "wb") as file:
        torch.save((inputs, inputs.sum(1, keepdim=True)), file)`;

const skipReason = whyNoEtcd();
const torch = skipReason === undefined ? await installTorch() : { missing: skipReason };
const reason = 'missing' in torch ? torch.missing : undefined;

describe.skipIf(reason !== undefined)(`PyTorch${reason === undefined ? '' : `, skipped: ${reason}`}`, () => {
  const catalog = withEtcd();

  test('the example reads the files of each worker once, and learns', async () => {
    const { python } = torch as { readonly python: string };
    await using site = await ServedSite.create(catalog('pytorch'));
    const [node] = await startNodes(site, { a: [], b: [], c: [] });
    await node.client.createBucket('data');
    const env = { ...awsEnvironment({ ...site.key, ...(await node.status()) }), GLOO_SOCKET_IFNAME: 'lo' };
    await output(python, ['-c', writeDataSet], env);

    const [workers = '', planFile = '', program = ''] = ['workers.yaml', 'plan.json', 'train.py'].map((name) =>
      join(site.folder, name),
    );
    await writeFile(workers, '[{ name: 0, machine: a }, { name: 1, machine: b, weight: 2 }]');
    const { last } = await runCommand(['shards', 's3://data/train', '--workers', workers, '--dir', node.directory]);
    await writeFile(planFile, JSON.stringify(last));
    const page = await readFile(new URL('../../../docs/operating/scheduling.md', import.meta.url), 'utf8');
    await writeFile(program, /^```python\n(.*?)^```$/ms.exec(page)?.[1] ?? '');

    const meeting = ['--master-addr', '127.0.0.1', '--master-port', `${await freePort()}`];
    const torchrun = ['-m', 'torch.distributed.run', ...meeting, '--nproc-per-node', '2', program, planFile];
    // Nothing listens at the default endpoint, so the workers must use those of the plan.
    const printed = await output(python, torchrun, { ...env, AWS_ENDPOINT_URL: 'http://127.0.0.1:1' });
    const results = (printed.match(/\{.*?\}/g) ?? []).map((text) => JSON.parse(text) as Record<string, number>);
    const planned = (last as ShardPlan).workers.map((worker) =>
      worker.files.reduce((sum, { key }) => sum + samplesIn(Number(key.split('/')[1])), 0),
    );
    expect(new Set(results.map(({ samples }) => samples))).toEqual(new Set(planned));
    for (const { loss } of results) expect(loss).toBeLessThan(0.01);
  });
});
