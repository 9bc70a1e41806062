/** A restore goes on without its command, and ends with Ctrl-C. The server and the commands are real processes. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdir, rename, writeFile } from 'node:fs/promises';
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { followAdvice } from '../../support/advice.ts';
import { S3Client } from '../../support/client.ts';
import { CopysetProgram, startDev } from '../../support/dev-process.ts';
import { runCommand } from '../../support/run-command.ts';
import { backup, failure, startWithBackups } from './support.ts';

/** Passes requests on to the endpoint, each as soon as `delay` has resolved for it. */
async function startProxy(endpoint: string, delay: () => Promise<void>): Promise<string> {
  const pass = async (incoming: IncomingMessage, outgoing: ServerResponse) => {
    await delay();
    const passed = request(`${endpoint}${incoming.url}`, { method: incoming.method, headers: incoming.headers });
    passed.on('response', (reply) => reply.pipe(outgoing.writeHead(reply.statusCode ?? 500, reply.headers)));
    incoming.pipe(passed.on('error', () => outgoing.destroy()));
  };
  const proxy = createServer((incoming, outgoing) => void pass(incoming, outgoing));
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => proxy.close().closeAllConnections());
  return `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
}

test('only Ctrl-C cancels a restore, others run beside it, and its bucket can be continued or deleted', async () => {
  const { site, path } = await startWithBackups();
  const { accessKeyId, secretAccessKey } = site.server.credentials;
  await writeFile(path('credentials'), `aws_access_key_id=${accessKeyId}\naws_secret_access_key=${secretAccessKey}`);
  let delay = async () => {};
  let released = Promise.withResolvers<void>();
  const endpoint = await startProxy(site.server.endpoint, () => delay());
  const url = `s3://models/backups?endpoint=${endpoint}&credentials=${path('credentials')}`;
  const [directory, dir] = [path('store'), ['--dir', path('store')]];
  const manual = ['--backup-schedule', 'off', '--drill-schedule', 'off'];
  // The configured repository stays empty, so the advice of `status` works only if it names the other one.
  await mkdir(path('unused'));
  const configured = ['--backup-url', path('unused'), '--backup-key-file', path('key')];
  await using dev = await startDev(directory, ...configured, ...manual);
  using client = new S3Client(dev.ready);
  await client.createBucket('runs');
  // These fill the first commit of a restore, which needs no data from the repository.
  const emptyCount = 30;
  for (let at = 0; at < emptyCount; at++) await client.put('runs', `it%27s/empty-${at}`, Buffer.alloc(0));
  await client.put('runs', 'it%27s/weights', randomBytes(100_000));
  await backup('create', url, ...dir);
  const etagsIn = async (bucket: string) => (await client.list(bucket)).map(({ etag }) => etag);
  const countVersions = async (bucket: string) =>
    (await runCommand(['ls', '-r', '--versions', `s3://${bucket}`, ...dir])).lines.length;
  const saved = await etagsIn('runs');
  const restoring = (into: string) => ['restore', url, "s3://runs/it's/", '--into', into, ...dir];
  const running = async () => (await dev.status()).jobs.filter(({ kind }) => kind === 'restore');

  /** The repository stops answering this restore as soon as it has created its bucket. */
  const startHeld = async (into: string) => {
    const held = Promise.withResolvers<void>();
    released = Promise.withResolvers<void>();
    delay = async () => {
      const isCreated = (await dev.status()).issues.some(({ message }) => message.includes(`of bucket ${into}`));
      if (!isCreated) return;
      held.resolve();
      await released.promise;
    };
    const program = new CopysetProgram(['backup', ...restoring(into)]);
    await held.promise;
    await expect.poll(() => countVersions(into)).toBe(emptyCount);
    delay = async () => {};
    return program;
  };
  const cancel = async (program: CopysetProgram) => {
    await program.printed('running');
    program.signal('SIGINT');
    expect([await program.ended, program.err]).toEqual([3, expect.stringContaining('The restore was cancelled')]);
    expect(await running()).toEqual([]);
    released.resolve();
  };

  const lost = await startHeld('first');
  lost.signal('SIGHUP');
  await lost.ended;
  await backup(...restoring('beside'));
  expect([await etagsIn('beside'), await running()]).toMatchObject([saved, [{ bucket: 'first' }]]);
  await cancel(new CopysetProgram(['backup', ...restoring('first')]));
  expect(await countVersions('first')).toBe(emptyCount);
  const sync = await runCommand(['sync', '--delete', '--yes', "s3://first/it's/", "s3://runs/it's/", ...dir]);
  expect([JSON.stringify(sync), await etagsIn('runs')]).toEqual([expect.stringContaining('has not ended'), saved]);
  const { printed } = await followAdvice('backup.restore_unfinished', directory);
  expect(printed).toContain('Restored 1 version');
  expect(await etagsIn('first')).toEqual(saved);

  await cancel(await startHeld('second'));
  const giveUp = { choose: ['rm -r', 'bucket rm'], answer: 'yes' };
  await followAdvice('backup.restore_unfinished', directory, giveUp);
});

test('a bucket does not take its own name while the restore of the whole store has not ended', async () => {
  const { client, create, from, path } = await startWithBackups();
  for (const Key of ['urgent/a', 'other/b']) await client.putObject({ Bucket: 'models', Key, Body: 'data' });
  await create();
  await using dev = await startDev(path('new'));
  const restore = (...args: string[]) => runCommand(['backup', 'restore', ...from, ...args, '--dir', path('new')]);
  await rename(path('backups', 'catalog'), path('away'));
  expect((await restore()).code).toBe(3);
  await rename(path('away'), path('backups', 'catalog'));
  expect(await restore('s3://models/urgent/')).toMatchObject(failure('whole store has not ended'));
  expect(await restore('s3://models/urgent/', '--into', 'urgent')).toMatchObject({ code: 0 });
  expect(await restore()).toMatchObject({ code: 0 });
  expect((await dev.status()).issues).toEqual([]);
});
