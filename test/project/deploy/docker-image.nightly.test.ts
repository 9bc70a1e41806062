/**
 * Loads and runs the image with the commands of docs/operating/install.md, and uses it with boto3.
 *
 * @module-tag release
 */
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { awsEnvironment, pythonTool } from '../../api/s3/stock-clients/python-tool.ts';
import { DockerDaemon, whyNoDaemon } from './docker.ts';
import { releaseFile } from './release-files.ts';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const patience = { timeout: 60_000, interval: 500 };
const missing = whyNoDaemon();
const title = missing === undefined ? 'the Docker image' : `the Docker image, skipped: ${missing}`;

describe.skipIf(missing !== undefined)(title, () => {
  let folder: string;
  let daemon: DockerDaemon;

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-docker-'));
    daemon = await DockerDaemon.start(join(folder, 'docker'));
    await releaseFile('image', folder);
  }, 600_000);

  afterAll(async () => {
    await daemon[Symbol.asyncDispose]();
    await rm(folder, { recursive: true });
  });

  test('is loaded and started by the documented commands', async () => {
    const page = await readFile(join(root, 'docs/operating/install.md'), 'utf8');
    const commands = [...page.matchAll(/^ {4}(docker .*)$/gm)].map(([, command = '']) => command);
    expect(commands.map((command) => command.split(' ')[1])).toEqual(['load', 'run', 'exec', 'tag', 'push']);
    const [load = '', run = '', showKey = '', tag = ''] = commands;
    const shell = (command: string) => daemon.run('bash', ['-c', `cd '${folder}' && ${command}`]);
    await shell(load);
    await shell(tag);
    const startedMs = performance.now();
    await shell(run);
    const endpoint = 'http://127.0.0.1:9000';
    const answers = () => daemon.run('curl', ['--silent', '--fail-with-body', '--max-time', '1', `${endpoint}/`]);
    await vi.waitFor(async () => expect(await answers().catch(String)).toContain('AccessDenied'), patience);
    const startMs = Math.round(performance.now() - startedMs);
    const bytes = Number(await daemon.docker('image', 'inspect', '--format', '{{.Size}}', 'copyset'));
    console.log(`image: ${Math.round(bytes / 1e6)} MB, answers ${startMs} ms after docker run`);
    const key = JSON.parse(await shell(showKey)) as { accessKeyId: string; secretAccessKey: string };
    const client = await pythonTool('boto3');
    if ('missing' in client) throw new Error(client.missing);
    const script = join(root, 'test/api/s3/stock-clients/boto3_flow.py');
    expect(await daemon.run(client.python, [script, folder], awsEnvironment({ endpoint, ...key }))).toMatch(/deleted$/);
  });

  test('becomes healthy, and keeps objects when it is restarted', async () => {
    const health = () => daemon.docker('inspect', '--format', '{{.State.Health.Status}}', 'copyset');
    await vi.waitFor(async () => expect(await health()).toBe('healthy'), { timeout: 90_000, interval: 2_000 });
    const inside = (...command: readonly string[]) => daemon.docker('exec', 'copyset', ...command);
    expect(await inside('id', '--user')).toBe('1000');
    await inside('copyset', 'bucket', 'create', 'bucket');
    await inside('copyset', 'cp', '/etc/hostname', 's3://bucket/key');
    await daemon.docker('restart', 'copyset');
    const read = await vi.waitFor(() => inside('copyset', 'cat', 's3://bucket/key'), patience);
    expect(read).toBe(await inside('cat', '/etc/hostname'));
  });
});
