/**
 * Saves and loads checkpoints with the real AWS CLI, which runs once for each endpoint, as on the machines of a job.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../../src/base/units.ts';
import { awsEnvironment, run } from '../../test/api/s3/stock-clients/python-tool.ts';
import { testCertificate } from '../../test/support/test-certificate.ts';
import { bucket, type HttpEndpoint } from '../load/endpoint.ts';
import { type Checkpoint, connections } from './client.ts';

/** `program` is the path of `aws`, and the files are kept in `folder`. */
export type AwsCli = { readonly program: string; readonly folder: string };

type Job = AwsCli & { readonly endpoints: readonly HttpEndpoint[]; readonly checkpoint: Checkpoint };

/** Replaces the files that the next `saveFiles` uploads. */
export async function writeFiles(job: Job): Promise<void> {
  const { parts, partBytes } = job.checkpoint;
  for (const path of filesIn('saved', job)) {
    await mkdir(join(path, '..'), { recursive: true });
    await writeFile(path, randomBytes(parts * partBytes));
  }
}

/** Resolves with the number of bytes. Rejects if the command fails. */
export function saveFiles(job: Job): Promise<number> {
  return copy(job, (url, rank) => [join(job.folder, 'saved', rank), url]);
}

/**
 * Resolves with the number of bytes. Rejects if the command fails, or if a file differs from the one that was saved.
 */
export async function loadFiles(job: Job): Promise<number> {
  const bytes = await copy(job, (url, rank) => [url, join(job.folder, 'loaded', rank)]);
  const saved = filesIn('saved', job);
  for (const [at, path] of filesIn('loaded', job).entries()) {
    if (!(await readFile(path)).equals(await readFile(saved[at] as string))) throw new Error(`${path} has wrong data`);
    await rm(path);
  }
  return bytes;
}

function filesIn(name: string, { folder, endpoints }: Job): string[] {
  return Array.from({ length: connections }, (_, at) => join(folder, name, `${at % endpoints.length}`, `shard-${at}`));
}

async function copy(job: Job, operands: (url: string, rank: string) => string[]): Promise<number> {
  const { program, folder, endpoints, checkpoint } = job;
  const [config, certificates] = [join(folder, 'aws-config'), join(folder, 'aws-certificates')];
  await writeFile(config, `[default]\ns3 =\n  multipart_chunksize = ${checkpoint.partBytes / MiB}MB\n`);
  await writeFile(certificates, endpoints[0]?.ca ?? testCertificate.cert);
  const copies = endpoints.map(async (endpoint, rank) => {
    const environment = awsEnvironment({ ...endpoint, endpoint: `https://${endpoint.host}:${endpoint.port}` });
    const args = ['s3', 'cp', '--recursive', ...operands(`s3://${bucket}/${checkpoint.name}/${rank}`, `${rank}`)];
    const { code, err } = await run(program, args, {
      ...environment,
      AWS_CONFIG_FILE: config,
      AWS_CA_BUNDLE: certificates,
    });
    if (code !== 0) throw new Error(`aws ${args.join(' ')} has failed: ${err}`);
  });
  await Promise.all(copies);
  return connections * checkpoint.parts * checkpoint.partBytes;
}
