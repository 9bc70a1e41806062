/** Times a shuffling DataLoader of PyTorch, with Copyset's data set or with one that uses boto3. */
import { join } from 'node:path';
import { pythonToolOn } from '../../test/api/s3/stock-clients/python-tool.ts';
import { output } from '../../test/api/s3/stock-clients/support/presence.ts';
import { pythonProject } from '../../test/clients/python/wheel.ts';
import { installTorch } from '../../test/features/sites/checkpoints/job.ts';

export type LoaderOptions = {
  readonly kind: 'copyset' | 'boto3';
  /** Has the form s3://BUCKET/PREFIX/. The ETag of each object must be its MD5, which the loader checks. */
  readonly url: string;
  /** Has AWS_ENDPOINT_URL, the access key, and perhaps AWS_CA_BUNDLE. */
  readonly environment: Record<string, string>;
  /** If the folder has fewer objects, the loader shuffles them again. All samples must fit into memory. */
  readonly samples: number;
  readonly workers: number;
};

/** `seconds` leaves out the imports, the listing, the start of the workers and the check of the samples. */
export type LoaderResult = { readonly samples: number; readonly seconds: number };

/** Returns a Python program that has PyTorch and boto3. The first call installs them, and rejects if it cannot. */
export async function prepareLoader(): Promise<string> {
  const torch = await installTorch();
  const tool = 'missing' in torch ? torch : await pythonToolOn(torch, 'loader', ['boto3']);
  if ('missing' in tool) throw new Error(tool.missing);
  return tool.python;
}

/** Rejects if a read fails, or if a sample is not the object that its index names. */
export async function runLoader(python: string, options: LoaderOptions): Promise<LoaderResult> {
  const { kind, url, environment, samples, workers } = options;
  const args = [join(import.meta.dirname, 'loader.py'), kind, url, `${samples}`, `${workers}`];
  const env = {
    PATH: process.env.PATH,
    HOME: '/nonexistent',
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_DEFAULT_REGION: 'us-east-1',
    PYTHONPATH: join(pythonProject, 'src'),
    ...environment,
  };
  return JSON.parse(await output(python, args, env)) as LoaderResult;
}
