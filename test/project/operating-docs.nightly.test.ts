/**
 * Runs the commands of docs/operating as an operator would. A new command needs an entry here, or a test of its own.
 */

import { randomBytes } from 'node:crypto';
import { existsSync, globSync } from 'node:fs';
import { appendFile, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { planCommands } from '../../planner/commands.ts';
import { flagOf } from '../../src/base/config/option.ts';
import { commands } from '../../src/cli/all-commands.ts';
import { allOptions, optionNamesOf } from '../../src/cli/options.ts';
import { freePorts } from '../../tools/engines/child.ts';
import { pythonTool } from '../api/s3/stock-clients/python-tool.ts';
import { describeClient, output } from '../api/s3/stock-clients/support/presence.ts';
import { CopysetProgram } from '../support/dev-process.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const pages = new Map(
  await Promise.all(
    globSync('docs/operating/*.md', { cwd: root }).map(
      async (path) => [path.replace(/.*\/(.*)\.md/, '$1'), await readFile(join(root, path), 'utf8')] as const,
    ),
  ),
);

/** Commands that other tests run. */
const testedElsewhere: Readonly<Record<string, readonly (string | RegExp)[]>> = {
  'store/cluster/damaged-record.nightly.test.ts': [/^(REINDEX|DELETE|BEGIN|UPDATE)\b.* copyset\./],
  'project/clean-clone.nightly.test.ts': [
    'git clone REPOSITORY /opt/copyset',
    'cd /opt/copyset',
    'npm ci',
    /^ln -s .*\/copyset$/,
  ],
  'project/deploy/debian-install.nightly.test.ts': [/^(apt install|install -d|systemctl) /],
  'project/deploy/debian-site.nightly.test.ts': [/^copyset node (init|join) /],
  'project/deploy/empty-system.nightly.test.ts': [/^(sha256sum|npm install --global|tar -xzf|python3 -m http.server) /],
  'project/deploy/from-git.nightly.test.ts': [/^(npm|pip) install .*git\+URL/],
  'project/deploy/docker-image.nightly.test.ts': [/^docker /],
  'project/deploy/helm-chart.nightly.test.ts': [/^(helm|kubectl) /],
  'project/deploy/kubernetes/runbooks.nightly.test.ts': [/^(POD|CLAIM|LOST|SIZE|VERSION)=/],
  'features/edge/model.nightly.test.ts': [/^copyset edge /, /^copyset warmup .*copyset-edge$/],
  'store/managed-etcd/change-addresses.nightly.test.ts': [/^copyset node reconnect /],
  'store/managed-etcd/two-holders.nightly.test.ts': [/^copyset import .* --from-credentials FILE$/],
  'store/cluster/dev-site.nightly.test.ts': ['npm start -- --nodes 3'],
  'features/sites/dev-sites.nightly.test.ts': [/^npm start -- --sites /],
  'project/setups.nightly.test.ts': [/^copyset (node (invite|maintenance|drain|forget|replace)|catalog migrate)\b/],
  'features/sites/stolen-node.virtual.nightly.test.ts': [/^copyset key replace-root --root-secret-key-file /],
  'cli/scheduling/commands.nightly.test.ts': [/^copyset (locate|shards) /],
  'features/sites/failover-pages.nightly.test.ts': [
    /^openssl req .*Copyset authority/,
    /^export NODE_EXTRA_CA_CERTS=.*\ncopyset balancer /,
    /^haproxy -W /,
  ],
  'features/targets/servers.nightly.test.ts': [/^copyset target /],
  'store/engines/secure-hdfs.nightly.test.ts': [/^curl .*op=GETDELEGATIONTOKEN/],
  'store/disks/replace-a-disk.virtual.nightly.test.ts': [/^copyset volume [a-z]+ \/mnt/],
  'cli/dlio.nightly.test.ts': [/^uv venv .* dlio\n/, /^export S3_ENDPOINT=/],
  'server/upgrade/under-load.nightly.test.ts': [/^npm run test:all -- test\/server\/upgrade/],
  'cli/move-from-minio.nightly.test.ts': [/^cat > minio-key /, /^mc admin cluster iam export /, /^copyset key import /],
  'cli/cache-a-bucket.nightly.test.ts': [/^copyset bucket create models\n/, /^copyset (import|warmup) \S+llama-v7 /],
  'cli/commands/minio.nightly.test.ts': [/^find \/mnt\/minio-disk /],
  'features/backup/minio.nightly.test.ts': [/^mc (mb --with-lock|admin user disable) vault/],
  'features/backup/lost-site.nightly.test.ts': [/^copyset backup ls .*\n.* --series SERIES /],
  'features/hub/guide.nightly.test.ts': ['eval "$(copyset hub token hub --export)"'],
  'api/s3/stock-clients/events.nightly.test.ts': [/^echo "whsec_/, /^aws s3api put-bucket-notification-configuration /],
  'api/s3/stock-clients/lifecycle.nightly.test.ts': [
    /^copyset lifecycle explain /,
    /^aws s3api put-bucket-lifecycle-configuration /,
  ],
  'store/cluster/application-cache.nightly.test.ts': [/^copyset cache /, /^copyset bucket create results /],
};

/** The indented lines, and the blocks of shell code. */
function commandsOf(page: string): readonly string[] {
  const text = pages.get(page) ?? '';
  const codeBlocks = /^ *```(\w*)\n(.*?)^ *```$/gms;
  const lines = text.replaceAll(codeBlocks, '').matchAll(/^ {4,}(\S.*)$/gm);
  const blocks = text.matchAll(codeBlocks).filter(([, language = '']) => ['sh', 'bash'].includes(language));
  return [
    ...lines.map(([, line = '']) => line.replace(/ +#.*$/, '')),
    ...blocks.map(([, , block = '']) => block.trim()),
  ];
}

const isTestedElsewhere = (command: string) =>
  Object.values(testedElsewhere)
    .flat()
    .some((known) => (typeof known === 'string' ? known === command : known.test(command)));

const known = [...commands, ...planCommands];
const run = new Set<string>();
let folder: string;
let server: CopysetProgram;
let environment: NodeJS.ProcessEnv;

/** The text with directories and ports of this test. */
async function localize(text: string): Promise<string> {
  const [port, metricsPort] = await freePorts(2);
  return text
    .replaceAll(/(?<=^|[ =])\/(etc|mnt|var)\//gm, `${folder}/$1/`)
    .replaceAll('0.0.0.0:9000', `127.0.0.1:${port}`)
    .replaceAll(':9101', `:${metricsPort}`);
}

async function startServer(): Promise<void> {
  server = new CopysetProgram(['serve', '--json', '--config', join(folder, 'etc', 'copyset.yaml')]);
  await server.printed('\n');
  const { endpoint } = JSON.parse(server.out) as { readonly endpoint: string };
  const key = await readFile(join(folder, 'var/lib/copyset/root-key.json'), 'utf8');
  const { accessKeyId, secretAccessKey } = JSON.parse(key) as Record<string, string>;
  Object.assign(environment, {
    AWS_ENDPOINT_URL: endpoint,
    AWS_REGION: 'us-east-1',
    AWS_ACCESS_KEY_ID: accessKeyId,
    AWS_SECRET_ACCESS_KEY: secretAccessKey,
  });
}

async function stopServer(): Promise<void> {
  server.signal('SIGTERM');
  await server.ended;
}

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-operating-'));
  for (const name of ['bin', 'etc', 'llama', 'mnt']) await mkdir(join(folder, name));
  const program = `#!/bin/sh\nexec '${process.execPath}' '${root}bin/copyset.mjs' "$@"\n`;
  await writeFile(join(folder, 'bin', 'copyset'), program, { mode: 0o755 });
  await writeFile(join(folder, 'llama', 'weights'), randomBytes(100_000));
  const [, configuration = ''] = /`\/etc\/copyset.yaml`:\n\n```yaml\n(.*?)```/s.exec(pages.get('install') ?? '') ?? [];
  await writeFile(join(folder, 'etc', 'copyset.yaml'), await localize(configuration));
  environment = {
    HOME: folder,
    PATH: `${folder}/bin:${process.env.PATH}`,
    COPYSET_DIR: join(folder, 'var/lib/copyset'),
  };
  await startServer();
});

afterAll(async () => {
  await stopServer();
  await rm(folder, { recursive: true, force: true });
});

async function shell(command: string): Promise<string> {
  return output('bash', ['-euo', 'pipefail', '-c', `cd '${folder}'\n${await localize(command)}`], environment);
}

/** May do something before a command, and replace placeholders in it. */
type Prepare = (command: string, printed: string) => Promise<string> | string;

/** Runs the commands of a page in their order, except those that another test runs. */
async function runPage(page: string, prepare: Prepare = (command) => command): Promise<void> {
  let printed = '';
  for (const command of commandsOf(page).filter((each) => !isTestedElsewhere(each))) {
    run.add(command);
    if (command.startsWith('copyset serve ')) continue; // this test has started it
    const findsProblems = command.startsWith('copyset doctor '); // all volumes are on one disk here
    const prepared = await prepare(command, printed);
    printed = await shell(findsProblems ? `${prepared} || [ $? = 3 ]` : prepared);
  }
}

test('install, configure, monitor', async () => {
  for (const page of ['install', 'checklist', 'configure', 'console', 'monitor']) await runPage(page);
});

test('access keys', async () => {
  await runPage('access-keys');
  const [row = ''] = (await shell('copyset key ls --json')).split('\n').filter((line) => line.includes('trainer'));
  const { accessKeyId } = JSON.parse(row) as { readonly accessKeyId: string };
  const inline = (pages.get('access-keys') ?? '').matchAll(/`(copyset key [^`]*)`/g);
  // The move from MinIO has its own test, and one mention of `key create` only names the command.
  const keyCommands = [...inline]
    .map(([, command = '']) => command)
    .filter((command) => !command.includes(' import ') && command !== 'copyset key create');
  const named = { ' ID': ` ${accessKeyId}`, ' -app': ` ${accessKeyId}`, ' NAME': ' child', ' FILE': ' trainer.json' };
  const [removing = [], others = []] = [true, false].map((isLast) =>
    keyCommands.filter((each) => each.includes(' rm ') === isLast),
  );
  expect(keyCommands.length).toBeGreaterThan(5);
  for (const command of [...others, ...removing]) {
    await shell(Object.entries(named).reduce((text, [name, value]) => text.replaceAll(name, value), command));
  }
  // The page says to restart after replacing the root key.
  await stopServer();
  await startServer();
});

test('the commands for upgrading', async () => {
  await runPage('upgrade');
});

test('roles', async () => {
  await shell('openssl req -x509 -newkey ed25519 -nodes -subj /CN=cluster -keyout /dev/null -out cluster-ca.pem');
  await runPage('single-sign-on');
});

test('measure', () =>
  runPage('measure', (command) => command.replace(/^copyset bench .*/, '$& --checkpoint-bytes 8MiB --samples 20')));

test('cache', async () => {
  await shell('copyset bucket create datasets && copyset cp llama/weights s3://datasets/imagenet/1');
  await runPage('cache');
});

/** Does what the page on backups says in words: it adds its lines to the configuration, and restarts the server. */
async function turnOnBackups(): Promise<void> {
  const [, lines = ''] = /```yaml\n(.*?)```/s.exec(pages.get('back-up') ?? '') ?? [];
  await appendFile(join(folder, 'etc', 'copyset.yaml'), await localize(lines));
  await mkdir(join(folder, 'mnt/backup/copyset'), { recursive: true });
  await stopServer();
  await startServer();
  await expect.poll(() => shell('copyset backup ls'), { timeout: 30_000, interval: 200 }).not.toBe('');
}

describeClient('Backups', await pythonTool('awscli'), (found) => {
  test('can be made and restored', async () => {
    environment.PATH = `${dirname((found as { python: string }).python)}:${environment.PATH}`;
    await runPage('back-up', async (command, printed) => {
      if (command.includes('ls --versions')) await shell('copyset rm s3://models/llama/weights');
      if (command === 'copyset backup create') await turnOnBackups();
      if (command.startsWith('chown ')) return command.replace('chown copyset', 'chown "$(id -u)"');
      if (command.startsWith('copyset backup rm ')) {
        const [, oldest = ''] = /"id":"([^"]+)"/.exec(await shell('copyset backup ls')) ?? [];
        return `${command.replace('3f9c01ab', oldest)} --force`;
      }
      if (command.includes('--backup-key-file copyset-backup.key'))
        return `cp /etc/copyset-backup.key . && ${command.replace('/var/lib/copyset', 'restored')}`;
      if (command.endsWith(' --rollback')) await shell('copyset cp llama/weights s3://models/llama/step-1000/weights');
      if (command.includes(' --at ')) return command.replace(/--at \S+/, '--at 0s --config /etc/copyset.yaml');
      const [, version = ''] = /"versionId":"([^"]+)"/.exec(printed) ?? []; // the delete marker is the newest
      return command.replace('VERSION', version);
    });
  });
});

describeClient('Encryption', await pythonTool('awscli'), (found) => {
  test('can be turned on and rotated', async () => {
    environment.PATH = `${dirname((found as { python: string }).python)}:${environment.PATH}`;
    await runPage('encryption', async (command) => {
      if (!command.startsWith('chown ')) return command;
      const [, line = ''] = /```yaml\n(.*?)```/s.exec(pages.get('encryption') ?? '') ?? [];
      await appendFile(join(folder, 'etc', 'copyset.yaml'), await localize(line));
      await stopServer();
      await startServer();
      return 'true';
    });
  });

  test('works together with object lock', () => runPage('object-lock'));
});

/** Whether the program has this command with these options. */
function exists(line: string): boolean {
  const words = line.replace(/^copyset /, '');
  const command = known.findLast(({ name }) => words === name || words.startsWith(`${name} `));
  const flags = optionNamesOf(command?.options ?? []).map((each) => flagOf(allOptions, each));
  return command !== undefined && (words.match(/--[a-z-]+/g) ?? []).every((flag) => flags.includes(flag));
}

test('commands within sentences exist, with their options', () => {
  const inline = [...pages.values()].flatMap((text) => [...text.matchAll(/`(copyset [^`]+)`/g)]);
  expect(inline.length).toBeGreaterThan(20);
  expect(inline.map(([, line = '']) => line).filter((line) => !exists(line))).toEqual([]);
});

test('all other commands are tested, or at least exist', () => {
  const all = [...pages.keys()].flatMap(commandsOf);
  expect(run.size).toBeGreaterThan(15);
  const others = all.filter((command) => !run.has(command) && !isTestedElsewhere(command));
  expect(others.filter((command) => !exists(command))).toEqual([]);
  expect(Object.keys(testedElsewhere).filter((path) => !existsSync(join(root, 'test', path)))).toEqual([]);
});
