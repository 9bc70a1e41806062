/**
 * Three sites share a real model, and never claim more than they have during 100 kills. `COPYSET_SEED=N` chooses other
 * settings, and `COPYSET_TRACE=1` prints each step. If only a share of the long tests runs, kills.ci.test.ts replaces
 * this test.
 */
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { isFullRun } from '../../../tools/long-share.ts';
import { pythonTool } from '../../api/s3/stock-clients/python-tool.ts';
import { installOnce } from '../../api/s3/stock-clients/support/install.ts';
import { type Missing, output } from '../../api/s3/stock-clients/support/presence.ts';
import { whyNoSites } from '../../support/machine-sites.ts';
import { seedsToRun } from '../../support/seeds.ts';
import { type Plan, surviveKills } from './kills/survive-kills.ts';

const repository = 'sentence-transformers/all-MiniLM-L6-v2';
const download = `import sys, huggingface_hub as hub, shutil
hub.snapshot_download('${repository}', local_dir=sys.argv[1], allow_patterns=['*.json', '*.txt', '*.safetensors'])
shutil.rmtree(sys.argv[1] + '/.cache')`;

async function prepare(): Promise<NonNullable<Plan['model']> | Missing> {
  const missing = isFullRun ? whyNoSites() : 'only a share of the long tests runs';
  if (missing !== undefined) return { missing };
  const [awscli, hub] = [await pythonTool('awscli'), await pythonTool('huggingface_hub')];
  if ('missing' in awscli) return awscli;
  if ('missing' in hub) return hub;
  const model = await installOnce('model', download, async (folder) => {
    await output(hub.python, ['-c', download, join(folder, 'files')], process.env);
  });
  return 'missing' in model ? model : { folder: join(model.folder, 'files'), awscli };
}

const name = `three sites share ${repository}, and claim no more than they have during 100 kills`;
const model = await prepare();
const [seed = 0] = seedsToRun(1, 1);

if ('missing' in model) test.skip(`${name}, skipped: ${model.missing}`, () => undefined);
else {
  test(name, async () => {
    const counts = await surviveKills({ seed, kills: 100, model });
    // A site that never claimed anything would break no promise.
    expect(counts.watermarks).toBeGreaterThan(100);
    expect(counts.auditsWhileBehind).toBeGreaterThan(200);
    expect(counts.auditsWhileCutOff).toBeGreaterThan(20);
    expect(counts.completedHeaders).toBeGreaterThan(100);
    expect(counts.pendingHeaders).toBeGreaterThan(100);
    expect(counts.downloads).toBeGreaterThan(200);
  });
}
