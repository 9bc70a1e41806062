/** A run of the guide's training loop moves to another store through a directory, with the AWS CLI. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { awsEnvironment, pythonTool } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient, output } from '../../api/s3/stock-clients/support/presence.ts';
import { describePython, trainersClient } from '../../features/hub/clients.ts';
import { runWithText } from '../../support/run-command.ts';
import { edited, exampleWith } from './guide.ts';
import { type GuideStore, startGuideStore } from './guide-store.ts';
import { Launcher } from './kills/launcher.ts';
import { buildWheel } from './wheel.ts';

const run = 's3://runs/large/';
const code = edited(exampleWith('# train.py'), '"step": step}', '"step": step, "ballast": torch.rand(2_700_000)}');
const environmentOf = ({ key, endpoint }: GuideStore) => awsEnvironment({ ...key, endpoint });
const awscli = await pythonTool('awscli');

await describePython('PyTorch', trainersClient, (tool) => {
  describeClient('awscli', awscli, ({ python }) => {
    test('a run that `aws s3 sync` has copied out and in resumes after one command', async () => {
      const folder = await mkdtemp(join(tmpdir(), 'copyset-copied-'));
      onTestFinished(() => rm(folder, { recursive: true }));
      const launcher = new Launcher(tool, { folder, wheel: await buildWheel(folder) });
      onTestFinished(() => launcher.stop());
      const train = (store: GuideStore, lastStep: number) =>
        launcher.run({ code, args: [run, `${lastStep}`], ranks: 2 }, environmentOf(store));
      const sync = (store: GuideStore, from: string, to: string) =>
        output(python, ['-m', 'awscli', 's3', 'sync', from, to], environmentOf(store));
      const [source, target] = [await startGuideStore('large'), await startGuideStore('large')];

      const first = await train(source, 200);
      expect(first.hasSucceeded, first.log).toBe(true);
      const { Contents = [] } = await source.site.client().listObjectsV2({ Bucket: 'runs' });
      expect(Contents.filter(({ ETag }) => ETag?.includes('-'))).toHaveLength(3);
      await sync(source, run, join(folder, 'copy'));
      await sync(target, join(folder, 'copy'), run);

      const refused = await train(target, 300);
      expect(refused).toMatchObject({ hasSucceeded: false, weights: [] });
      expect(refused.log).toMatch(/CannotResume: .*--copied/);
      const renewal = await runWithText(['checkpoint', 'commit', run, '--copied'], environmentOf(target));
      expect(renewal.code, renewal.err).toBe(0);
      const resumed = await train(target, 300);
      expect(resumed.hasSucceeded, resumed.log).toBe(true);
      expect(resumed.weights[0]).toBe(first.weights[200]);
    }, 300_000);
  });
});
