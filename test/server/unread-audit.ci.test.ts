/** A real process whose stderr is a pipe or a full device. */
import { execFileSync } from 'node:child_process';
import { constants, existsSync, openSync } from 'node:fs';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { S3 } from '@aws-sdk/client-s3';
import { afterAll, expect, test } from 'vitest';
import type { AuditEntry } from '../../src/base/observe/audit.ts';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import { remedyByHand } from '../support/advice.ts';
import { copyset, launchDev, whenReady } from '../support/dev-process.ts';
import { issueCodesIn } from '../support/exported-issues.ts';

const root = await mkdtemp(join(tmpdir(), 'copyset-audit-'));
afterAll(() => rm(root, { recursive: true, force: true }));

const Bucket = 'bucket';
const patience = { timeout: 30_000 };
const longKeys = (prefix: string, length: number) =>
  Array.from({ length }, (_, at) => ({ Key: `${prefix}/${at}`.padEnd(1024, 'x') }));

async function start(stack: AsyncDisposableStack, name: string, stderr: string) {
  const directory = join(root, name);
  const under = ['sh', '-c', `exec "$@" 2> '${stderr}'`, 'sh'];
  const dev = stack.use(await whenReady(launchDev(directory, ['--audit-writes', 'on', '--threads', '1'], { under })));
  const admin = connectAdmin(directory);
  await admin.createBucket({ bucket: Bucket });
  const clientOf = async (team: string) => {
    const Statement = { Effect: 'Allow', Action: 's3:*', Resource: `arn:aws:s3:::bucket/${team}/*` };
    const credentials = await admin.createKey({ name: team, policy: JSON.stringify({ Statement }) });
    const s3 = new S3({ endpoint: dev.ready.endpoint, region: 'us-east-1', forcePathStyle: true, credentials });
    return stack.adopt(s3, () => s3.destroy());
  };
  return { dev, directory, clientOf };
}

/** Nobody reads the pipe until `read` is called. */
async function startWithPipe(stack: AsyncDisposableStack, name: string) {
  const path = join(root, `${name}.pipe`);
  execFileSync('mkfifo', [path]);
  const fd = openSync(path, constants.O_RDWR | constants.O_NONBLOCK);
  const lines: AuditEntry[] = [];
  const read = () => {
    const input = stack.adopt(new Socket({ fd }), (socket) => void socket.destroy());
    createInterface({ input }).on('line', (line) => line.includes('"audit"') && lines.push(JSON.parse(line)));
  };
  const deleted = () => lines.filter(({ action, result }) => action === 's3:DeleteObject' && result === 'ok');
  return { ...(await start(stack, name, path)), read, deleted, lines };
}

test('forbidden keys do not push a delete out of the log', async () => {
  await using stack = new AsyncDisposableStack();
  const { clientOf, read, deleted } = await startWithPipe(stack, 'refusals');
  const ann = await clientOf('ann');
  await ann.deleteObjects({ Bucket, Delete: { Objects: [...longKeys('bob', 999), ...longKeys('ann', 1)] } });
  await clientOf('bob');
  read();
  await expect.poll(deleted, patience).toHaveLength(1);
});

test("while the log is not read, only the flooding team's changes wait", async () => {
  await using stack = new AsyncDisposableStack();
  const { dev, clientOf, read, deleted } = await startWithPipe(stack, 'changes');
  const ann = await clientOf('ann');
  const last = { Bucket, Key: 'ann/last' };
  await ann.putObject({ ...last, Body: 'kept' });
  const flood = async () => {
    await ann.deleteObjects({ Bucket, Delete: { Objects: longKeys('ann', 1000) } });
    await ann.deleteObject(last);
  };
  const flooding = flood();
  await remedyByHand(
    'audit.unread',
    () => dev.status(),
    async () => {
      await ann.headObject(last);
      await (await clientOf('bob')).deleteObject({ Bucket, Key: 'bob/key' });
      expect(issueCodesIn(await (await fetch(new URL('/metrics', dev.ready.metrics))).text())).toContain(
        'audit.unread',
      );
      read();
    },
  );
  await flooding;
  await expect.poll(() => new Set(deleted().map(({ resource }) => resource)).size, patience).toBe(1002);
});

test('a server whose log is never read goes on, and keeps the lines in its data directory', async () => {
  await using stack = new AsyncDisposableStack();
  const { directory, clientOf, read, lines } = await startWithPipe(stack, 'abandoned');
  stack.defer(() => void (lines.length === 0 && read()));
  const ann = await clientOf('ann');
  const object = { Bucket, Key: 'ann/'.padEnd(1024, '"') };
  await ann.putObject({ ...object, Body: '' });
  const ids = new Set<string | undefined>();
  while (ids.size < 600) {
    const abortSignal = AbortSignal.timeout(patience.timeout);
    ids.add((await ann.putObjectAcl({ ...object, ACL: 'private' }, { abortSignal })).$metadata.requestId);
  }
  read();
  await expect.poll(() => lines.map(({ action }) => action), patience).toContain('audit:overflow');
  const saved = (await readFile(join(directory, 'audit.log'), 'utf8')).trimEnd().split('\n');
  for (const line of saved) ids.delete(JSON.parse(line).request_id);
  await expect.poll(() => ids.difference(new Set(lines.map((line) => line.request_id))).size, patience).toBe(0);
});

test('the sites of `copyset dev` outlive the reader of their log', async () => {
  const pipe = join(root, 'closed.pipe');
  execFileSync('mkfifo', [pipe]);
  const under = ['sh', '-c', `exec "$@" 3<> '${pipe}' 2> '${pipe}' 3<&-`, 'sh'];
  await using dev = await whenReady(launchDev(join(root, 'closed'), ['--sites', '2'], { under }));
  for (let at = 0; at < 5; at++) expect((await fetch(`${dev.ready.endpoint}/missing`)).status).toBe(404);
});

test.runIf(existsSync('/dev/full'))('unwritten lines and offline commands go to the data directory', async () => {
  await using stack = new AsyncDisposableStack();
  const { dev, directory, clientOf } = await start(stack, 'full', '/dev/full');
  await (await clientOf('ann')).deleteObject({ Bucket, Key: 'ann/key' });
  expect(await dev.end()).toBe(0);
  await copyset('catalog', 'rebuild', '--dir', directory);
  const lines = (await readFile(join(directory, 'audit.log'), 'utf8')).trimEnd().split('\n');
  expect(lines.map((line) => JSON.parse(line))).toMatchObject([
    { action: 'admin:createBucket' },
    { action: 'admin:createKey' },
    { action: 's3:DeleteObject' },
    { action: 'command:catalog rebuild', result: 'started' },
    { action: 'command:catalog rebuild', result: 'ok' },
  ]);
});

test('SIGTERM ends a server whose pipe is full', async () => {
  await using stack = new AsyncDisposableStack();
  const { dev, directory, clientOf, read } = await startWithPipe(stack, 'stopped');
  await (await clientOf('ann')).deleteObjects({ Bucket, Delete: { Objects: longKeys('ann', 300) } });
  const ended = dev.end();
  await expect.poll(() => Promise.race([ended, Promise.resolve('running')]), patience).toBe(0);
  read();
  expect(await readFile(join(directory, 'audit.log'), 'utf8')).toContain('ann/299x');
});
