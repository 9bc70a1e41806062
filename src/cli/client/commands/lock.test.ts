import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { runCommand } from '../../../../test/support/run-command.ts';
import { startTestS3Api, type TestS3Api } from '../../../../test/support/s3-api.ts';
import { systemClock } from '../../../base/clock.ts';
import { MiB } from '../../../base/units.ts';
import type { Grant } from '../../../clients/s3/locks.ts';
import { setQuota } from '../../../store/catalog/quotas.ts';

let api: TestS3Api;
let folder: string;

beforeAll(async () => {
  api = await startTestS3Api();
  folder = await mkdtemp(join(tmpdir(), 'copyset-lock-'));
});

afterAll(async () => {
  await api.server.abort();
  await rm(folder, { recursive: true });
});

function run(args: readonly string[], variables: Readonly<Record<string, string>> = {}) {
  const endpoint = `http://127.0.0.1:${api.server.address.port}`;
  const environment = { AWS_ENDPOINT_URL: endpoint, XDG_STATE_HOME: join(folder, 'state'), ...variables };
  return runCommand(args, { ...environment, PATH: process.env.PATH ?? '' });
}

async function acquire(name: string) {
  const { fence, token } = JSON.parse((await api.post(`/bucket/${name}?copyset-lock`, '')).text) as Grant;
  const release = () => api.delete(`/bucket/${name}?copyset-lock&token=${token}`);
  return { variables: { COPYSET_LOCKS: `bucket/${fence}` }, release };
}

test('the lock is kept until the processes that the command has started have ended', async () => {
  const done = join(folder, 'done');
  const script = `timeout 20 sh -c 'sleep 0.3; echo late > ${done}' & exit 7`;
  expect(await run(['lock', 's3://bucket/job', '--', 'sh', '-c', script])).toMatchObject({ code: 7 });
  expect(await readFile(done, 'utf8')).toBe('late\n');
});

test('commands write to the bucket of their lock only while it is held', async () => {
  const file = join(folder, 'locks');
  await api.put('/other', '');
  await api.put('/bucket/dir/key', 'old');
  await run(['lock', 's3://bucket/a b', '--', 'sh', '-c', `printf %s "$COPYSET_LOCKS" > ${file}`], {
    COPYSET_LOCKS: 'outer/job:1',
  });
  const lost = { COPYSET_LOCKS: await readFile(file, 'utf8') };
  expect(lost.COPYSET_LOCKS).toMatch(/^outer\/job:1 bucket\/a%20b:\d+$/);
  expect(await run(['cp', file, 's3://other/key'], lost)).toMatchObject({ code: 0 });
  const writes = [
    ['cp', file, 's3://bucket/dir/key'],
    ['mv', 's3://bucket/dir/key', 's3://other/moved'],
    ['cp', 's3://other/key', 's3://bucket/dir/key'],
    ['rm', 's3://bucket/dir/key'],
    ['sync', 's3://other', 's3://bucket/dir'],
    ['rm', '-r', '--yes', 's3://bucket/dir'],
  ];
  for (const args of writes)
    expect(await run(args, lost), args.join(' ')).toMatchObject({
      code: 3,
      err: expect.stringContaining('no longer held'),
    });
  expect([await api.keys(), (await api.get('/bucket/dir/key')).text]).toEqual([['dir/key'], 'old']);
  const { variables } = await acquire('held');
  for (const args of writes) expect(await run(args, variables), args.join(' ')).toMatchObject({ code: 0 });
});

test('an upload that began under an earlier grant is not resumed', async () => {
  const file = join(folder, 'large');
  await writeFile(file, Buffer.alloc(5 * MiB + 1));
  const args = ['cp', file, 's3://bucket/large', '--part-bytes', '5MiB'];
  const first = await acquire('upload');
  await setQuota(api.storage.context.kv, 'bucket', MiB, { clock: systemClock });
  expect((await run(args, first.variables)).code).not.toBe(0);
  expect((await api.get('/bucket?uploads')).text).toContain('<Key>large</Key>');
  await setQuota(api.storage.context.kv, 'bucket', 100 * MiB, { clock: systemClock });
  await first.release();
  expect(await run(args, (await acquire('upload')).variables)).toMatchObject({ code: 0 });
});

test.each([
  ['lock', 's3://bucket/job', '--', 'true'],
  ['wait', 's3://bucket/key'],
])('%s gives up after a minute without its server', async (...args) => {
  const gone = await startTestS3Api();
  const variables = { AWS_ENDPOINT_URL: `http://127.0.0.1:${gone.server.address.port}` };
  await gone.server.abort();
  const realMs = systemClock.monotonicMs.bind(systemClock);
  const startMs = realMs();
  using _ = vi.spyOn(systemClock, 'monotonicMs').mockImplementation(() => startMs + 100 * (realMs() - startMs));
  expect(await run(args, variables)).toMatchObject({ code: 3, err: expect.stringContaining('start the server') });
  expect(systemClock.monotonicMs() - startMs).toBeGreaterThan(60_000);
});

test.each([
  { args: ['lock', 's3://bucket/job', '--', 'true'], speed: 200 },
  { args: ['wait', 's3://bucket/key', '--timeout', '1s'], speed: 1 },
])('$args.0 gives up if a frozen server does not tell its endpoint', async ({ args, speed }) => {
  await using frozen = createServer((socket) => socket.resume()).listen(0, '127.0.0.1');
  await once(frozen, 'listening');
  const COPYSET_ADMIN_URL = `http://127.0.0.1:${(frozen.address() as AddressInfo).port}`;
  const timer = systemClock.timer.bind(systemClock);
  using _ = vi.spyOn(systemClock, 'timer').mockImplementation((ms, act) => timer(ms / speed, act));
  expect(await run(args, { AWS_ENDPOINT_URL: '', COPYSET_ADMIN_URL })).toMatchObject({
    code: 3,
    err: expect.stringMatching(/asking the server for its endpoint|could not be checked/),
  });
});
