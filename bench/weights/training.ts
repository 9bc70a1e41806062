/** The files of real training steps. train.py writes them once, and they stay in `.tools/`, where they take 2 GB. */
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../../src/base/units.ts';
import { pythonToolOn } from '../../test/api/s3/stock-clients/python-tool.ts';
import { installOnce } from '../../test/api/s3/stock-clients/support/install.ts';
import { type Missing, output } from '../../test/api/s3/stock-clients/support/presence.ts';
import { installTorch } from '../../test/features/sites/checkpoints/job.ts';
import { afterStep, randomWeights } from '../../test/support/weights.ts';

const kinds = ['safetensors', 'shards', 'pt', 'dcp', 'gguf', 'optimizer'] as const;

/** There are three steps of `safetensors`, and two of the others. `optimizer` is AdamW's fp32 state for one layer. */
export type Kind = (typeof kinds)[number];

/** `folder` contains `KIND/step-N/`, with steps counted from 1. */
export type Training = { readonly folder: string };

/** `key` is the file's path below the folder of the training. */
export type SavedFile = { readonly key: string; readonly body: Buffer };

/** The first call installs PyTorch, and downloads a model of 353 MB from huggingface.co. */
export async function train(): Promise<Training | Missing> {
  const torch = await installTorch();
  const tool = 'missing' in torch ? torch : await pythonToolOn(torch, 'trainer', ['transformers', 'gguf']);
  if ('missing' in tool) return tool;
  const program = join(import.meta.dirname, 'train.py');
  return await installOnce('training-steps', await readFile(program, 'utf8'), async (folder) => {
    const downloads = join(folder, 'downloads');
    await output(tool.python, [program, folder], { ...process.env, HF_HOME: downloads });
    await rm(downloads, { recursive: true, force: true });
  });
}

/** Writes two steps of raw, synthetic weights for every kind. They are only good for trying the benchmark. */
export async function madeUpTraining(folder: string): Promise<Training> {
  for (const [seed, kind] of kinds.entries()) {
    const first = randomWeights(seed, 8 * MiB);
    for (const [step, weights] of Object.entries({ 'step-1': first, 'step-2': afterStep(first, seed) })) {
      await mkdir(join(folder, kind, step), { recursive: true });
      await writeFile(join(folder, kind, step, 'model.bin'), weights);
    }
  }
  return { folder };
}

export async function filesOf({ folder }: Training, kind: Kind, step: number): Promise<SavedFile[]> {
  const prefix = `${kind}/step-${step}`;
  const read = async (name: string) => ({ key: `${prefix}/${name}`, body: await readFile(join(folder, prefix, name)) });
  return await Promise.all((await readdir(join(folder, prefix))).map(read));
}

/** Cuts a file into the parts in which boto3 and the AWS CLI upload it. */
export function partsOf(body: Buffer): Buffer[] {
  const partBytes = 8 * MiB;
  const length = Math.ceil(body.length / partBytes);
  return Array.from({ length }, (_, at) => body.subarray(at * partBytes, (at + 1) * partBytes));
}
