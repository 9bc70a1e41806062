/** Runs every example of docs/clients.md as a user would: with the variables that `npm start` prints. */
import { mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { hubClient } from '../../../features/hub/clients.ts';
import { S3Client } from '../../../support/client.ts';
import { type DevProcess, startDev } from '../../../support/dev-process.ts';
import { pythonTool } from './python-tool.ts';
import { dataLibraries, installHttpfs, torchConnector } from './support/data-libraries.ts';
import { hadoop, newestAwsSdk } from './support/java-libraries.ts';
import { buildGo, findGo } from './support/minio-go.ts';
import { describeClient, findProgram, type Missing, output } from './support/presence.ts';
import { pushAndPull } from './support/registry.ts';
import { findS3fs, waitUntilMounted } from './support/s3fs.ts';

const document = await readFile(new URL('../../../../docs/clients.md', import.meta.url), 'utf8');
const examples = new Map(
  document
    .split(/^### /m)
    .slice(1)
    .map((section) => [/^.*/.exec(section)?.[0] ?? '', /^```\w+\n(.*?)^```$/ms.exec(section)?.[1] ?? '']),
);
const tested: string[] = [];
let folder: string;
let dev: DevProcess;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-examples-'));
  await mkdir(join(folder, 'llama'));
  await writeFile(join(folder, 'llama', 'config.json'), '{}');
  dev = await startDev(join(folder, 'store'));
  using own = new S3Client(dev.ready);
  await own.createBucket('models');
});

afterAll(async () => {
  await dev?.end();
  await rm(folder, { recursive: true, force: true });
});

function environment(): NodeJS.ProcessEnv {
  return {
    HOME: folder,
    PATH: process.env.PATH,
    AWS_ENDPOINT_URL: dev.ready.endpoint,
    AWS_REGION: 'us-east-1',
    AWS_ACCESS_KEY_ID: dev.ready.accessKeyId,
    AWS_SECRET_ACCESS_KEY: dev.ready.secretAccessKey,
  };
}

/** Declares the test of one example. */
function testExample<T extends object>(
  client: string,
  tool: T | Missing,
  runExample: (tool: T, example: string) => Promise<unknown>,
): void {
  tested.push(client);
  describeClient(client, tool, (found) => {
    test('the example works', () => runExample(found, examples.get(client) ?? ''));
  });
}

/** Runs a program in the user's folder. */
const runInFolder = (program: string, ...args: readonly string[]) =>
  output('bash', ['-c', 'cd "$0" && exec "$@"', folder, program, ...args], environment());
const runShell = (example: string) => runInFolder('bash', '-euc', example);
const runPython = ({ python }: { readonly python: string }, example: string) => runInFolder(python, '-c', example);

async function runJava({ classpath }: { readonly classpath: string }, example: string): Promise<void> {
  const source = join(folder, 'Example.java');
  await writeFile(source, example);
  await runInFolder('java', '-cp', classpath, source);
}

async function runNode(_tool: object, example: string): Promise<void> {
  const modules = fileURLToPath(new URL('../../../../node_modules', import.meta.url));
  await symlink(modules, join(folder, 'node_modules')).catch(() => undefined); // another example made it
  await runInFolder(process.execPath, '--input-type=module', '-e', example);
}

test('every example is tested', () => expect(tested.toSorted()).toEqual([...examples.keys()].toSorted()));

testExample('AWS CLI', await pythonTool('awscli'), ({ python }, example) =>
  runShell(`PATH=${dirname(python)}:$PATH\n${example}`),
);
for (const program of ['rclone', 's3cmd', 'restic']) {
  testExample(program, findProgram(program), (_tool, example) => runShell(example));
}
testExample('s3fs (FUSE)', findS3fs(), async (_tool, example) => {
  await runShell(example);
  await waitUntilMounted(join(folder, 'mnt'));
  await runShell('fusermount -u mnt');
});
testExample('Hugging Face', await hubClient(), async ({ python }, example) => {
  const main = fileURLToPath(new URL('../../../../src/cli/main.ts', import.meta.url));
  const settings = await runInFolder(process.execPath, main, 'hub', 'token', 'models', '--export');
  await runShell(`PATH=${dirname(python)}:$PATH\n${settings}${example}`);
});

testExample('boto3', await pythonTool('boto3'), runPython);
const libraries = await dataLibraries();
for (const client of ['PyArrow', 'Delta Lake', 's3fs (fsspec)']) {
  testExample(client, libraries, runPython);
}
testExample('DuckDB', libraries, async (tool, example) => {
  await installHttpfs(tool.python, folder);
  await runPython(tool, example);
});
testExample('PyTorch', await torchConnector(), runPython);

testExample('AWS SDK for JavaScript', {}, runNode);
testExample('MinIO for JavaScript', {}, runNode);
testExample('AWS SDK for Java', await newestAwsSdk(), runJava);
testExample('Hadoop and Spark', await hadoop(), runJava);
testExample('minio-go', findGo(), async ({ path }, example) => runInFolder(await buildGo(path, example, folder)));

testExample('Container registry', findProgram('docker-registry'), async ({ path }, example) => {
  const configuration = join(folder, 'registry.yml');
  await writeFile(configuration, example.replace('http://127.0.0.1:9000', dev.ready.endpoint));
  await pushAndPull(path, configuration, environment());
});
