/** `copyset doctor --report` on a store with problems. Every name and every secret contains the word "canary". */

import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { parse } from 'yaml';
import { resolveWithOrigins } from '../../src/base/config/resolve.ts';
import { collectReport } from '../../src/cli/server/doctor/report/report.ts';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import { serverOptionNames, serverTable } from '../../src/server/options/table.ts';
import { Uploader } from '../features/hub/uploader.ts';
import { S3Client } from '../support/client.ts';
import { type DevProcess, launchDev, startDev } from '../support/dev-process.ts';
import { runCommand } from '../support/run-command.ts';
import { copiesOn, flipByte } from '../support/segment-frames.ts';
import { until } from '../support/until.ts';

const folder = await mkdtemp(join(tmpdir(), 'copyset-canary-'));
const dir = join(folder, 'store');
const config = join(folder, 'copyset.yaml');
const key = { accessKeyId: 'CANARYROOT', secretAccessKey: 'canary-root-secret' };
const environment = { AWS_ACCESS_KEY_ID: key.accessKeyId, AWS_SECRET_ACCESS_KEY: key.secretAccessKey };
const webhookSecret = Buffer.from('canary'.repeat(6)).toString('base64');
const secrets = ['canary', webhookSecret];
let dev: DevProcess;
let journals: readonly string[];
let reports = 0;

async function write(name: string, content: string): Promise<string> {
  await writeFile(join(folder, name), content, { mode: 0o600 });
  return join(folder, name);
}

async function run(line: string) {
  const result = await runCommand([...line.split(' '), '--dir', dir], environment);
  expect(result.code, `${line}: ${result.err}`).toBe(0);
  return result.last;
}

function withoutSecrets(text: string): unknown {
  for (const secret of secrets) expect(text.toLowerCase()).not.toContain(secret.toLowerCase());
  return parse(text);
}

async function report(...args: readonly string[]): Promise<unknown> {
  const file = join(folder, `report-${++reports}`);
  const variables = { ...environment, COPYSET_ZONE: 'canary-zone', HF_TOKEN: 'hf_canary', CANARY: 'canary' };
  const result = await runCommand(['doctor', '--report', file, ...args], variables);
  expect(result).toMatchObject({ code: 0, err: '' });
  return withoutSecrets(await readFile(file, 'utf8'));
}

const including = (...items: readonly object[]) =>
  expect.arrayContaining(items.map((item) => expect.objectContaining(item))) as unknown;

beforeAll(async () => {
  await mkdir(join(folder, 'webhooks'));
  await write('webhooks/canary-hook', `whsec_${webhookSecret}`);
  const settings = [
    `dir: ${dir}`,
    'log-level: debug',
    'audit-writes: on',
    'metrics-listen: 127.0.0.1:0',
    `root-access-key-id: ${key.accessKeyId}`,
    `root-secret-key-file: ${await write('secret', key.secretAccessKey)}`,
    'webhooks: canary-hook=http://canary:canary@127.0.0.1:1/canary?token=canary',
    `webhook-secrets: ${join(folder, 'webhooks')}`,
    'cache: redis://canary:canary@127.0.0.1:1',
    'hub-upstream: http://127.0.0.1:1/canary',
    `hub-token-file: ${await write('token', 'hf_canary')}`,
    'hub-bucket: canary-mirror',
    'hub-repositories: canary/*',
  ];
  await writeFile(config, settings.join('\n'));
  dev = await startDev(dir, '--config', config);
  journals = (await dev.status()).catalog.journals.map(({ path }) => path);
  await fill();
});

async function fill(): Promise<void> {
  using client = new S3Client(dev.ready);
  await run('bucket create canary-bucket --copies 1');
  const statement = { Effect: 'Allow', Action: 's3:GetObject', Resource: 'arn:aws:s3:::canary-bucket/canary/*' };
  const policy = await write('policy', JSON.stringify({ Version: '2012-10-17', Statement: [statement] }));
  const created = await run(`key create canary-team --policy ${policy}`);
  secrets.push(String(created.accessKeyId), String(created.secretAccessKey));
  await run('checkpoint rule s3://canary-bucket/canary-run/ --keep 2 --yes');
  const hub = new Uploader(`${dev.ready.endpoint}/_hf/canary-bucket`, key);
  secrets.push(hub.token);
  const repository = { organization: 'canary', name: 'canary-model' };
  expect(await hub.send('POST', '/api/repos/create', repository)).toMatchObject({ status: 200 });
  const lock = { method: 'POST', target: '/canary-bucket/canary-lock?copyset-lock=&holder=canary&ttl=60' };
  expect(await client.ask(lock)).toMatchObject({ status: 200 });

  await client.put('canary-bucket', 'canary/lost', new Uint8Array(100_000));
  for (const { path } of dev.ready.volumes)
    for (const copy of (await copiesOn(path)).values()) if (copy.payloadBytes === 100_000) await flipByte(copy, 70_000);
  await mkdir(join(folder, 'target'));
  await run(`target add canary-target s3://canary-bucket/canary/ ${join(folder, 'target')}`);
  await runCommand(['scrub', '--dir', dir]);
  await until('the lost object', async () => (await dev.status()).lost?.examples[0]?.key === 'canary/lost');
}

afterAll(async () => {
  await dev?.end('SIGKILL');
  await rm(folder, { recursive: true });
});

const lostData = { safety: 'lost', lost: { objects: 1 }, issues: including({ code: 'data.lost' }) };

test('a running store is described with its options, checks, problems and log', async () => {
  expect(dev.err).toContain('canary/lost');
  expect(await report('--config', config, '--report-log', await write('log', dev.err))).toMatchObject({
    machine: { node: process.version },
    options: { 'log-level': 'debug', webhooks: '(a list of 1)', zone: '(set)' },
    checks: including({ check: 'cache' }, { check: 'mirror' }, { check: 'server', state: 'ok' }),
    status: { ...lostData, heldLocks: 1, webhooks: [{}], targets: [{}] },
    buckets: including({ copies: 1 }),
    log: including({ level: 'warn', message: expect.stringMatching(/^\w+ \w+/) }),
  });
});

test('a store on another machine is described without this machine', async () => {
  const found = await report('--admin-url', dev.ready.admin);
  expect(found).toMatchObject({ status: lostData });
  expect(found).not.toHaveProperty('checks');
  expect(await report('--admin-url', 'http://127.0.0.1:1')).toMatchObject({
    status: { failed: { code: 'not_serving' } },
  });
});

test('mistakes in the call are explained, and no file is overwritten', async () => {
  const doctor = async (...args: readonly string[]) => (await runCommand(['doctor', ...args])).err;
  expect(await doctor('--admin-url', dev.ready.admin)).toContain('--admin-url needs --report');
  const withWrongKey = await doctor('--admin-url', dev.ready.admin, '--report', join(folder, 'new'), '--json');
  expect(withWrongKey).toContain('access.denied');
  expect(await doctor('--admin-url', 'http://127.0.0.1:1', '--report', config)).toContain('already exists');
});

test('a server that hangs does not hold up the report', async () => {
  process.kill(dev.ready.pid, 'SIGSTOP');
  const configuration = resolveWithOrigins(serverTable, serverOptionNames, { given: { dir } });
  const text = await collectReport({ admin: connectAdmin(dir), configuration, timeoutMs: 500 });
  expect(withoutSecrets(text)).toMatchObject({
    status: { failed: { code: 'timeout' } },
    checks: including({ check: 'memory' }),
  });
});

test('a store that is down is described by its options and checks', async () => {
  await dev.end('SIGKILL');
  const catalog = ['--catalog', 'postgres://canary:canary@127.0.0.1:1/canary?password=canary'];
  const volumes = ['--volumes', 's3://canary/canary?endpoint=http://127.0.0.1:1,hdfs://127.0.0.1:1/canary?user=canary'];
  expect(await report('--config', config, ...catalog, ...volumes)).toMatchObject({
    options: { catalog: 'postgres://…' },
    checks: including({ check: 'catalog', state: 'problem' }, { message: 'No server is running.' }),
    status: { failed: { code: 'not_serving' } },
  });
});

test('a start that is blocked is described by the log', async () => {
  for (const path of journals.slice(0, 2)) await rm(path, { recursive: true });
  const blocked = launchDev(dir, ['--config', config]);
  try {
    await expect.poll(() => blocked.err, { timeout: 60_000 }).toContain('Startup blocked');
    expect(await report('--config', config, '--report-log', await write('log', blocked.err))).toMatchObject({
      checks: including({ message: 'A server has locked the data directory, but does not answer.' }),
      log: including({
        message: expect.stringMatching(/^Startup blocked/),
        error: expect.objectContaining({ code: 'journal.missing' }),
      }),
    });
  } finally {
    blocked.signal('SIGKILL');
    await blocked.ended;
  }
});
