/**
 * Runs the example and the tests of the package's data set with PyTorch, on the oldest and the newest Python for it.
 */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { pythonToolOn } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient, output } from '../../api/s3/stock-clients/support/presence.ts';
import { installTorch } from '../../features/sites/checkpoints/job.ts';
import { manualExamples, startManualStore, startTlsStore } from './manual.ts';
import { buildWheel, pythonProject } from './wheel.ts';

for (const version of ['3.12', '3.14']) {
  const torch = await installTorch(version);
  const tool = 'missing' in torch ? torch : await pythonToolOn(torch, `dataset-${version}`, ['pytest']);
  describeClient(`the data set on Python ${version}`, tool, ({ python }) => {
    let [folder, wheel] = ['', ''];
    beforeAll(async () => {
      folder = await mkdtemp(join(tmpdir(), 'copyset-dataset-'));
      wheel = await buildWheel(folder);
    });
    afterAll(() => rm(folder, { recursive: true }));

    test('the example of the manual works', async () => {
      await using store = await startManualStore();
      const file = join(folder, 'example.py');
      await writeFile(file, manualExamples.filter((code) => code.includes('copyset.torch')).join('\n'));
      expect(await output(python, [file], { ...store.env, PYTHONPATH: wheel })).toBe("[('meow', 0), ('woof', 1)]\n");
    });

    test('its tests pass over TLS', async () => {
      await using store = await startTlsStore(folder);
      const args = ['-m', 'pytest', '-p', 'no:cacheprovider', '--tb=short', join(pythonProject, 'tests/test_torch.py')];
      expect(await output(python, args, { ...store.env, PYTHONPATH: wheel })).toMatch(/= \d+ passed/);
    });
  });
}
