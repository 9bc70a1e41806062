/** Python libraries for data sets and models, with their default settings. Each program checks its own results. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, test } from 'vitest';
import { S3Client } from '../../../support/client.ts';
import { type DevProcess, startDev } from '../../../support/dev-process.ts';
import { awsEnvironment, pythonTool } from './python-tool.ts';
import { dataLibraries, installHttpfs, torchConnector } from './support/data-libraries.ts';
import { describeClient, output } from './support/presence.ts';

let folder: string;
let dev: DevProcess;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-python-'));
  dev = await startDev(join(folder, 'store'));
  using own = new S3Client(dev.ready);
  for (const bucket of ['duck', 'delta', 'files', 'torch']) await own.createBucket(bucket);
});

afterAll(async () => {
  await dev?.end();
  await rm(folder, { recursive: true, force: true });
});

async function runProgram(python: string, name: string): Promise<void> {
  const program = fileURLToPath(new URL(`./programs/${name}.py`, import.meta.url));
  await output(python, [program], { ...awsEnvironment(dev.ready), HOME: folder });
}

describeClient('data libraries', await dataLibraries(), ({ python }) => {
  test('pyarrow writes, filters, lists and deletes a partitioned data set', () =>
    runProgram(python, 'pyarrow_dataset'));

  test('DuckDB writes, filters and replaces partitioned Parquet files', async () => {
    await installHttpfs(python, folder);
    await runProgram(python, 'duckdb_parquet');
  });

  test('deltalake keeps every row of concurrent writers', () => runProgram(python, 'delta_writers'));

  test("s3fs creates a file exclusively with mode 'xb'", () => runProgram(python, 's3fs_exclusive'));
});

describeClient('PyTorch', await torchConnector(), ({ python }) => {
  test('the S3 connector saves a checkpoint and reads samples', () => runProgram(python, 'torch_dataset'));
});

for (const [name, packages] of [
  ['boto3', ['boto3']],
  ['boto3-2023', ['boto3==1.28.17']],
] as const) {
  describeClient(name, await pythonTool(name, packages), ({ python }) => {
    test('presigns URLs with its default settings', () => runProgram(python, 'boto3_presigned'));
    test('uploads empty files between others', () => runProgram(python, 'boto3_empty_file'));
  });
}
