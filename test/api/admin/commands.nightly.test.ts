/** Runs commands as on another machine: with a URL and an access key, and without the data directory. */
import { existsSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setDefaultCACertificates } from 'node:tls';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { commands } from '../../../src/cli/all-commands.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { writeIamExport } from '../../support/iam-export.ts';
import { runCommand } from '../../support/run-command.ts';
import { testCertificate } from '../../support/test-certificate.ts';
import { type RemoteStore, startRemoteStore } from './remote-store.ts';

let store: RemoteStore;
let powerless: AccessKey;
const inFolder = (name: string) => join(store.folder, name);

beforeAll(async () => {
  setDefaultCACertificates([testCertificate.cert]);
  store = await startRemoteStore({ volumes: 4 });
  powerless = await store.keyWith({ Action: 's3:*' });
  await writeIamExport(inFolder('iam.zip'), { users: { ann: { secretKey: 'secret-of-ann', status: 'enabled' } } });
});
afterAll(() => store[Symbol.asyncDispose]());

function run(key: AccessKey, line: string, url = store.url) {
  return runCommand(line.split(' '), {
    COPYSET_ADMIN_URL: url,
    COPYSET_DIR: inFolder('nowhere'),
    XDG_STATE_HOME: inFolder('state'),
    AWS_ACCESS_KEY_ID: key.accessKeyId,
    AWS_SECRET_ACCESS_KEY: key.secretAccessKey,
  });
}

/** The arguments of the commands for which `argumentExamples` is not enough. */
const lines: Readonly<Record<string, string>> = {
  'bucket set': 'models --md5-etags off',
  'bucket replicate': 'models --sites a,b',
  'key create': 'ann --admin full',
  'key import': 'EXPORT --yes',
  'key set': 'KEY --admin full',
  'role create': 'ops --admin full',
  'role set': 'ops --admin full',
  'volume set': 'v1 --kind nvme',
  'checkpoint commit': 's3://models/a/step-1 --step 1',
  'hub rm': 'team/model --yes',
  cp: 's3://models/a s3://models/b',
  mv: 's3://models/a s3://models/b',
  sync: 's3://models/a s3://models/b',
  import: 's3://models s3://models --from-endpoint http://127.0.0.1:1',
  export: 's3://models s3://models --to-endpoint http://127.0.0.1:1',
  failover: 'models',
  undo: 's3://models --since 1h',
  'cache set': 'models/a /dev/null',
  balancer: 'nginx',
  doctor: '--report /dev/null/none',
  shards: 's3://models --workers 2',
  'catalog migrate': 'sqlite',
};

const argumentExamples: Readonly<Record<string, string>> = {
  bucket: 'models',
  object: 's3://models/a',
  prefix: 's3://models/a',
  pattern: 's3://models',
  run: 's3://models/a',
  folder: 's3://models/a',
  checkpoint: 's3://models/a/step-1',
  lock: 's3://models/a',
  path: '/dev/null/none',
  url: '/dev/null/none',
  size: '1GB',
  repository: 'team/model',
  rate: '1MB',
  state: 'on',
};

/** The extender runs until it is stopped, and `backup rm` works on the repository without any server. */
const clients = commands.filter(
  ({ name, options }) => options.includes('adminUrl') && !/^(extender|backup rm)/.test(name),
);
const local = [
  /^catalog (rebuild|migrate|accept-loss|restore|replace-etcd)$/,
  /^node (init|join|invite|rekey|reconnect)$/,
  /^encryption (ls|create-key|rotate)$/,
];

test.each(clients)('$name calls the admin API, or says that it needs the directory', async (command) => {
  const { name } = command;
  const required = command.arguments.filter(({ optional }) => !optional);
  const args = lines[name] ?? required.map((each) => argumentExamples[each.name] ?? 'x').join(' ');
  const { code, err } = await run(powerless, `${name} ${args.replace('EXPORT', inFolder('iam.zip'))}`.trim());
  expect(err).toContain(local.some((each) => each.test(name)) ? 'Run it on the server' : 'does not allow admin:');
  expect(code).toBe(2);
  expect(existsSync(inFolder('nowhere'))).toBe(false);
});

test('an administrator works with keys, objects, volumes and backups', async () => {
  const succeed = async (key: AccessKey, line: string) => {
    const result = await run(key, line);
    expect(result.code, `${line}: ${result.err} ${JSON.stringify(result.last)}`).toBe(0);
    return result.last;
  };
  const ann = (await succeed(store.server.credentials, 'key create ann --admin full')) as AccessKey;
  const bob = (await succeed(ann, 'key create bob --admin read-only')) as AccessKey;
  await writeFile(inFolder('file'), 'weights');
  await mkdir(inFolder('allowed/backups'));
  const backups = `${inFolder('allowed/backups')} --backup-key-file ${inFolder('backup.key')}`;
  for (const line of [
    'bucket create models',
    `cp ${inFolder('file')} s3://models/a`,
    'warmup s3://models',
    `volume add ${inFolder('allowed/disk5')}`,
    'volume drain v1',
    `backup create-key ${inFolder('backup.key')}`,
    `backup create ${backups}`,
    `backup restore ${backups} s3://models --into restored`,
  ])
    await succeed(ann, line);
  for (const line of ['status', 'catalog verify', 'key ls']) await succeed(bob, line);
  await succeed(ann, 'object verify s3://restored/a');
  expect((await run(bob, 'object verify s3://restored/a')).err).toContain('Access denied');
  expect((await run(bob, 'volume drain v2')).err).toContain('does not allow admin:drainVolume');
  expect((await run(bob, 'cat s3://models/a')).err).toContain('AccessDenied');
});

test('a call goes to the first URL that answers', async () => {
  expect(await run(store.server.credentials, 'status', `https://localhost:1,${store.url}`)).toMatchObject({ code: 0 });
});

test('mistakes are explained', async () => {
  const { credentials, directory, endpoint } = store.server;
  const mistakes = [
    ['volume add disk6', store.url, 'it must be absolute'],
    ['volume add /disk6', `${store.url},https://localhost:1`, 'name only that node'],
    ['status', 'https://localhost:1', 'has admin-listen set'],
    ['status', 'node1:9003', 'https://HOST:PORT'],
    ['status', endpoint, 'not the port of the S3 API'],
    ['status', endpoint.replace('http:', 'https:'), 'it does not use TLS'],
    ['status', store.url.replace('https:', 'http:'), 'use https://'],
    [`status --dir ${directory} --admin-url ${store.url}`, store.url, 'leave out --dir'],
  ] as const;
  for (const [line, url, advice] of mistakes) expect((await run(credentials, line, url)).err).toContain(advice);
  expect((await run({ accessKeyId: '', secretAccessKey: '' }, 'status')).err).toContain('set AWS_ACCESS_KEY_ID');
  expect(await run(powerless, `status --dir ${directory}`)).toMatchObject({ code: 0 });
});
