/** `copyset lock`, and the examples of docs/locks.md, against a server with data threads. */

import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { awsEnvironment, pythonTool, run } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient } from '../../api/s3/stock-clients/support/presence.ts';
import { S3Client } from '../../support/client.ts';
import { CopysetProgram, type DevProcess, startDev } from '../../support/dev-process.ts';
import { runCommand, runWithText } from '../../support/run-command.ts';
import { locksAt, putFenced } from './support.ts';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const page = await readFile(join(root, 'docs/locks.md'), 'utf8');
const example = (language: string) => new RegExp(`^\`{3}${language}\n(.*?)^\`{3}$`, 'ms').exec(page)?.[1] ?? '';

let folder: string;
let dev: DevProcess;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-locks-'));
  dev = await startDev(folder, '--volumes', '1', '--threads', '1');
  await runCommand(['mb', 's3://models', '--dir', folder]);
});

afterAll(async () => {
  await dev.end('SIGKILL');
  await rm(folder, { recursive: true });
});

function lock(name: string, script: string, ...flags: readonly string[]): CopysetProgram {
  const args = ['lock', `s3://models/${name}`, '--dir', folder, ...flags, '--', 'sh', '-c', script];
  const program = new CopysetProgram(args);
  onTestFinished(() => program.signal('SIGKILL'));
  return program;
}

async function read(key: string): Promise<string | undefined> {
  using client = new S3Client(dev.ready);
  return (await client.get('models', key))?.body.toString();
}

test('the command waits for the lock, gets its token, and passes on its exit code', async () => {
  const held = await locksAt(dev.ready).acquire('models', 'job', { label: 'ann' });
  const waiting = lock('job', 'echo $COPYSET_LOCK $COPYSET_LOCK_TOKEN; exit 7');
  await expect.poll(() => waiting.err).toMatch(/^waiting: Lock job is held by ann:\w+\n$/);
  const inStore = (...args: string[]) => runWithText(args, { COPYSET_DIR: folder });
  expect(await inStore('lock', 's3://models/job', '--no-wait', 'true')).toMatchObject({ code: 3 });
  expect((await inStore('lock', 'ls')).out).toMatch(new RegExp(`models +job +ann:.* 30 s +${held.token}\n`));
  expect((await inStore('status')).out).toContain('Applications hold 1 lock;');
  expect(await (await fetch(`${dev.ready.metrics}/metrics`)).text()).toContain('copyset_locks_held 1');
  await held.release();
  expect(await waiting.ended).toBe(7);
  expect(Number(/^job:(\d+) \1\n$/.exec(waiting.out)?.[1])).toBeGreaterThan(held.token);
  expect((await inStore('lock', 's3://models/job', 'no-such-program')).err).toContain('cannot run no-such-program');
  expect((await inStore('lock', 'ls', 's3://models')).err).toContain('No locks are held.');
  expect(dev.audit.filter(({ code }) => code === 'LockHeld')).toEqual([]);
});

/**
 * The background process shares the output, so the program counts as ended only when that process has ended too.
 * `timeout` moves it to another process group.
 */
const stubborn =
  'trap "echo terminated" TERM; timeout 100 sh -c "trap \\"\\" TERM; sleep 100" & echo $COPYSET_LOCK; wait; wait';

test('the lock is renewed, and the command and its children are stopped when the server hangs', async () => {
  const holder = lock('hang', stubborn, '--ttl', '3s');
  await holder.printed('\n');
  await expect(locksAt(dev.ready).acquire('models', 'hang', { waitMs: 4_500 })).rejects.toThrow('is held by');
  process.kill(dev.ready.pid, 'SIGSTOP');
  try {
    expect(await holder.ended).toBe(3);
  } finally {
    process.kill(dev.ready.pid, 'SIGCONT');
  }
  expect([holder.out, holder.err]).toEqual([
    expect.stringContaining('terminated'),
    expect.stringContaining('was lost'),
  ]);
});

test('the command ends if copyset is killed, and the lock expires', async () => {
  const holder = lock('killed', stubborn, '--ttl', '2s');
  await holder.printed('\n');
  await expect(locksAt(dev.ready).acquire('models', 'killed', { waitMs: 500 })).rejects.toThrow('is held by');
  holder.signal('SIGKILL');
  expect(await Promise.race([holder.ended, sleep(20_000, 'still running')])).toBe(null);
  await using _next = await locksAt(dev.ready).acquire('models', 'killed');
  expect(await putFenced(dev.ready, { fence: holder.out.trim() })).toBe(412);
});

test('the TypeScript example works', async () => {
  const args = ['-c', 'cd "$0" && exec "$@"', root, process.execPath, '--input-type=module', '-e', example('ts')];
  expect(await run('sh', args, awsEnvironment(dev.ready))).toMatchObject({ code: 0 });
  expect(await read('latest')).toBe('step-100');
  expect(await Array.fromAsync(locksAt(dev.ready).list('models', { prefix: 'publish' }))).toEqual([]);
});

describeClient('AWS CLI', await pythonTool('awscli'), ({ python }) => {
  test('the shell example works', async () => {
    const script = `cd ${folder}; echo {} > config.json; PATH=${dirname(python)}:$PATH
      copyset() { ${process.execPath} ${root}bin/copyset.mjs "$@"; }; ${example('sh')}`;
    expect(await run('sh', ['-ec', script], awsEnvironment(dev.ready))).toMatchObject({ code: 0 });
    expect(await read('latest.json')).toBe('{}\n');
  });
});

/** Stops itself while it holds a lock, and prints the status of each write that it then makes. */
const pausedHolder = `
import contextlib, os, signal
from botocore.exceptions import ClientError
with contextlib.suppress(copyset.LockLost), copyset.lock("s3://models/paused", ttl=2) as lock:
    lock.fence(s3)
    where = dict(Bucket="models", Key="fenced")
    s3.put_object(**where, Body=b"in time")
    upload = dict(where, UploadId=s3.create_multipart_upload(**where)["UploadId"])
    parts = {"Parts": [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"late")["ETag"]}]}
    s3.put_object(Bucket="models", Key="pid", Body=str(os.getpid()))
    os.kill(os.getpid(), signal.SIGSTOP)
    for write in (
        lambda: s3.put_object(**where, Body=b"late"),
        lambda: s3.delete_object(**where),
        lambda: boto3.client("s3").complete_multipart_upload(**upload, MultipartUpload=parts),
    ):
        try:
            write()
        except ClientError as error:
            print(error.response["ResponseMetadata"]["HTTPStatusCode"])
    lock.check()
    print("The holder has not noticed its loss.")
`;

describeClient('boto3', await pythonTool('boto3'), ({ python }) => {
  test('the example works, and a holder that was paused for three TTLs gets 412', async () => {
    const env = { ...awsEnvironment(dev.ready), PYTHONPATH: join(root, 'python/src') };
    const running = run(python, ['-c', example('python') + pausedHolder], env);
    await Promise.race([expect.poll(() => read('pid')).toBeDefined(), running]);
    await sleep(3 * 2_000);
    process.kill(Number(await read('pid')), 'SIGCONT');
    expect(await running).toEqual({ code: 0, out: '412\n412\n412\n', err: '' });
    expect([await read('latest'), await read('fenced')]).toEqual(['step-200', 'in time']);
  });
});
