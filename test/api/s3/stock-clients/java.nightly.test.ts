/** Java clients with their default settings. Each program checks its own results. */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, test } from 'vitest';
import { S3Client } from '../../../support/client.ts';
import { type DevProcess, startDev } from '../../../support/dev-process.ts';
import { awsEnvironment } from './python-tool.ts';
import { hadoop, newestAwsSdk, oldAwsSdk } from './support/java-libraries.ts';
import { describeClient, output } from './support/presence.ts';

let folder: string;
let dev: DevProcess;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-java-'));
  dev = await startDev(join(folder, 'store'));
  using own = new S3Client(dev.ready);
  await own.createBucket('hadoop');
});

afterAll(async () => {
  await dev?.end();
  await rm(folder, { recursive: true, force: true });
});

async function runProgram(classpath: string, name: string): Promise<void> {
  const program = fileURLToPath(new URL(`./programs/${name}.java`, import.meta.url));
  await output('java', ['-cp', classpath, program], { ...awsEnvironment(dev.ready), HOME: folder });
}

describeClient('Hadoop', await hadoop(), ({ classpath }) => {
  test('S3A writes, renames, reads and deletes the output of a job', () => runProgram(classpath, 'HadoopS3a'));
});

describeClient('An old AWS SDK for Java', await oldAwsSdk(), ({ classpath }) => {
  test('version 2.29 writes and reads objects', () => runProgram(classpath, 'AwsSdk'));
});

describeClient('AWS SDK for Java', await newestAwsSdk(), ({ classpath }) => {
  test('version 2.61 writes and reads objects', () => runProgram(classpath, 'AwsSdk'));
});
