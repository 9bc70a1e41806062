/** The files of real training steps. train.py writes them once, and they stay in `.tools/`, where they take 500 MB. */
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../../src/base/units.ts';
import { pythonToolOn } from '../../test/api/s3/stock-clients/python-tool.ts';
import { installOnce } from '../../test/api/s3/stock-clients/support/install.ts';
import { type Missing, output } from '../../test/api/s3/stock-clients/support/presence.ts';
import { installTorch } from '../../test/features/sites/checkpoints/job.ts';

/** `folder` contains `step-N.safetensors`, for the steps 1 to 3. */
export type Training = { readonly folder: string };

/** The first call installs PyTorch, and downloads a model of 353 MB from huggingface.co. */
export async function train(): Promise<Training | Missing> {
  const torch = await installTorch();
  const tool = 'missing' in torch ? torch : await pythonToolOn(torch, 'trainer', ['transformers']);
  if ('missing' in tool) return tool;
  const program = join(import.meta.dirname, 'train.py');
  return await installOnce('training-steps', await readFile(program, 'utf8'), async (folder) => {
    const downloads = join(folder, 'downloads');
    await output(tool.python, [program, folder], { ...process.env, HF_HOME: downloads });
    await rm(downloads, { recursive: true, force: true });
  });
}

/** Cuts a file into the parts in which boto3 and the AWS CLI upload it. */
export function partsOf(body: Buffer): Buffer[] {
  const partBytes = 8 * MiB;
  const length = Math.ceil(body.length / partBytes);
  return Array.from({ length }, (_, at) => body.subarray(at * partBytes, (at + 1) * partBytes));
}
