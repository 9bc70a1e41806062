/** Files, and the stock clients that store and check them, for the tests of coded buckets. */
import { randomBytes } from 'node:crypto';
import { mkdir, readdir, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../../../src/base/units.ts';
import { awsEnvironment, type PythonTool, pythonTool } from '../../api/s3/stock-clients/python-tool.ts';
import { findProgram, output } from '../../api/s3/stock-clients/support/presence.ts';
import type { S3Target } from '../../support/client.ts';

const awscli = await pythonTool('awscli');
export const whySkipped = [awscli, findProgram('rclone')].find((tool) => 'missing' in tool)?.missing;

/** Writes random files of 8 MiB or more, which have `dataBytes` together. Few of them end with a whole block. */
export async function writeFiles(folder: string, dataBytes: number): Promise<void> {
  await mkdir(folder, { recursive: true });
  for (let [number, left] = [0, dataBytes]; left > 0; number++) {
    const usual = 8 * MiB + (number % 8) ** 3 * 100_003;
    const bytes = left - usual < 8 * MiB ? left : usual;
    await writeFile(join(folder, `file-${number}`), randomBytes(bytes));
    left -= bytes;
  }
}

/** Runs the AWS CLI, and rejects if it fails. */
export function aws(target: S3Target, ...args: readonly string[]): Promise<string> {
  const all = ['-m', 'awscli', '--endpoint-url', target.endpoint, ...args];
  return output((awscli as PythonTool).python, all, awsEnvironment(target));
}

export async function syncFiles(target: S3Target, folder: string, bucket: string): Promise<void> {
  await aws(target, 's3', 'sync', '--no-progress', folder, `s3://${bucket}`);
}

/** Rejects unless the bucket has exactly the files of the folder, byte for byte. No request is repeated. */
export async function checkFiles(target: S3Target, folder: string, bucket: string): Promise<void> {
  await output('rclone', ['check', '--download', folder, `c:${bucket}`], {
    PATH: process.env.PATH,
    HOME: '/nonexistent',
    RCLONE_CONFIG: '/dev/null',
    RCLONE_CONFIG_C_TYPE: 's3',
    RCLONE_CONFIG_C_PROVIDER: 'Other',
    RCLONE_CONFIG_C_ENDPOINT: target.endpoint,
    RCLONE_CONFIG_C_ACCESS_KEY_ID: target.accessKeyId,
    RCLONE_CONFIG_C_SECRET_ACCESS_KEY: target.secretAccessKey,
    RCLONE_RETRIES: '1',
    RCLONE_LOW_LEVEL_RETRIES: '1',
  });
}

/** The bytes that the file system has allocated below a directory, as `du` counts them. */
export async function allocatedBytes(directory: string): Promise<number> {
  let bytes = 0;
  for (const name of await readdir(directory, { recursive: true })) {
    // A running store deletes files at any time.
    const file = await stat(join(directory, name)).catch(() => undefined);
    bytes += 512 * (file?.blocks ?? 0);
  }
  return bytes;
}
