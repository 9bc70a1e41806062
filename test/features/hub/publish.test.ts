/** `copyset cp s3://… hf://…` publishes stored objects as one commit. */
import { hash, randomBytes } from 'node:crypto';
import { expect, test, vi } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { stagingPrefix } from '../../../src/contracts/hub/intake.ts';
import { CommandSandbox } from '../../support/command-sandbox.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runCommand } from '../../support/run-command.ts';
import { keysOf, readerOf } from './mirror-site.ts';
import { model } from './read-requests.ts';
import { setFormatLevel } from './stored-state.ts';
import { lines, Uploader } from './uploader.ts';

vi.setConfig({ testTimeout: 30_000 });

const weights = randomBytes(MiB).toString('hex');
const files = { 'config.json': '{}', empty: '', 'sub/binary': 'a\0b', 'sub/weights': weights };

async function start(objects: Readonly<Record<string, string>> = files) {
  const sandbox = await CommandSandbox.start();
  await sandbox.putObjects(objects);
  const cp = (...args: string[]) => sandbox.run('cp', '--bucket', 'bucket', ...args);
  const keysWith = async (text: string) => (await sandbox.api.keys()).filter((key) => key.includes(text));
  return Object.assign(sandbox, { cp, keysWith, hub: Uploader.of(sandbox.api) });
}

test('a folder becomes one commit of a private repository, and no file passes through the client', async () => {
  await using sandbox = await start();
  const { cp, hub, keysWith } = sandbox;
  expect((await cp('-r', sandbox.url(), 'hf://team/model', '--dry-run')).last).toMatchObject({ objects: 4 });
  expect(await keysWith('models/')).toEqual([]);

  const result = await cp('-r', sandbox.url(), 'hf://team/model');
  const revision = await hub.read();
  expect([result.code, revision?.files]).toEqual([0, files]);
  expect(result.lines.at(-2)).toMatchObject({ state: 'committed', commit: revision?.commit, isPrivate: true });
  expect(result.last).toMatchObject({ state: 'done', objects: 4, bytes: weights.length + 5 });
  expect((await hub.send('GET', 'commits/main')).body).toMatchObject([{ title: `Publish ${sandbox.url()}` }, {}]);
  expect((await hub.send('GET', 'tree/main?recursive=true')).body).toEqual(
    expect.arrayContaining([
      { type: 'file', path: 'config.json', size: 2, oid: hash('sha1', 'blob 2\0{}') },
      expect.objectContaining({ path: 'sub/binary', lfs: expect.objectContaining({ oid: hash('sha256', 'a\0b') }) }),
    ]),
  );
  expect([
    await keysWith('incoming'),
    (await keysWith('models/')).filter((key) => !key.startsWith('private/')),
  ]).toEqual([[], []]);
  expect(sandbox.proxy.asked.filter(({ method, target }) => method === 'GET' && target.includes('weights'))).toEqual(
    [],
  );

  expect((await cp('-r', sandbox.url(), 'hf://team/model')).lines.at(-2)).toMatchObject({ commit: revision?.commit });
  expect((await cp('-r', sandbox.url(), 'hf://team/model', '--public')).err).toContain('is private');
});

test('a folder of many files is stored once, and a later commit shares it', async () => {
  const many = Object.fromEntries(Array.from({ length: 510 }, (_, at) => [`data/${at}`, `${at}`]));
  await using sandbox = await start({ ...many, binary: 'a\0b' });
  const { cp, hub, client } = sandbox;
  await setFormatLevel(sandbox.api.storage.kv);
  expect(await cp('-r', sandbox.url(), 'hf://team/model')).toMatchObject({ err: '', code: 0 });
  await cp(sandbox.url('binary'), 'hf://team/model/other');
  const texts = ['data/7', 'binary', 'other'].map(async (path) =>
    (await hub.fetch(`/team/model/resolve/main/${path}`)).text(),
  );
  expect(await Promise.all(texts)).toEqual(['7', 'a\0b', 'a\0b']);
  const [page] = await Array.fromAsync(client.list('bucket', { prefix: 'private/' }));
  const countOf = (text: string) => page?.objects.filter(({ key }) => key.includes(text)).length;
  expect([countOf('/.files/'), countOf('/incoming/')]).toEqual([512, 0]);
});

test('a file, a subfolder, a new branch, filters and a public data set', async () => {
  await using sandbox = await start();
  const { cp, hub } = sandbox;
  await cp(sandbox.url('config.json'), 'hf://team/model');
  await cp(sandbox.url('config.json'), 'hf://team/model/other.json');
  await cp('-r', sandbox.url('sub'), 'hf://team/model@try%2F1/onnx', '--include', 'bin*');
  const main = { 'config.json': '{}', 'other.json': '{}' };
  expect((await hub.read())?.files).toEqual(main);
  expect((await hub.read('try/1'))?.files).toEqual({ ...main, 'onnx/binary': 'a\0b' });
  // The variable may name the same store in another way.
  const HF_ENDPOINT = `${sandbox.proxy.endpoint.replace('127.0.0.1', 'localhost')}/_hf/bucket/`;
  await runCommand(['cp', sandbox.url('empty'), 'hf://datasets/team/texts', '--public'], {
    ...sandbox.environment,
    HF_ENDPOINT,
  });
  expect(await sandbox.api.keys()).toContain('datasets/team/texts/.hub/repository.json');
});

test.for([
  [['-r', './local', 'hf://team/model'], 'hf upload'],
  [['-r', 's3://bucket/home', 'hf://model'], 'needs a namespace'],
  [['-r', 's3://bucket/home', 'hf://dataset/team/texts'], 'no type of repository'],
  [['-r', 's3://bucket/home', 'hf://buckets/team/files'], 'no type of repository'],
  [['s3://bucket/home/sub', 'hf://team/model'], 'use -r'],
  [['-r', 's3://bucket/home', 'hf://team/model', '--include', 'none'], 'leave no file'],
  [['-r', 's3://bucket/home', 'hf://team/model/.git'], 'cannot have the path'],
  [['-r', 's3://bucket', 'hf://team/model'], 'overlap'],
  [['-r', 's3://bucket/home', 's3://bucket/other'], 'need an hf:// target'],
] as const)('cp %j is refused, and creates nothing', async ([args, message]) => {
  await using sandbox = await start({ 'sub/a': '1' });
  expect((await sandbox.cp(...args)).err).toContain(message);
  expect(await sandbox.api.keys()).toEqual(['home/sub/a']);
});

test('nothing is published if the key may not read one source', async () => {
  await using sandbox = await start();
  await sandbox.usePolicy([
    { Effect: 'Allow', Action: 's3:*', Resource: '*' },
    { Effect: 'Deny', Action: 's3:GetObject', Resource: 'arn:aws:s3:::bucket/home/sub/weights' },
  ]);
  for (const flags of [['--dry-run'], []])
    expect((await sandbox.cp('-r', sandbox.url(), 'hf://team/model', ...flags)).err).toContain('sub/weights');
  expect(await sandbox.keysWith('models/')).toEqual([]);
});

test('the copies are removed if the server does not accept the request to commit them', async () => {
  await using sandbox = await start();
  sandbox.proxy.next(1, 'throttle', ({ target }) => target.includes('/publish/'));
  expect((await sandbox.cp('-r', sandbox.url(), 'hf://team/model')).code).not.toBe(0);
  expect([(await sandbox.hub.read())?.files, await sandbox.keysWith('incoming')]).toEqual([{}, []]);
});

test.for(['a', 'new'])('nothing is published if %s is written during the copy', async (name) => {
  await using sandbox = await start({ a: '1', b: '1' });
  // The repository is created after the first listing.
  sandbox.proxy.before = ({ target }) =>
    target.endsWith('/repos/create') ? sandbox.putObjects({ [name]: '2' }) : undefined;
  expect((await sandbox.cp('-r', sandbox.url(), 'hf://team/model')).err).toContain('has changed during the copy');
  expect([(await sandbox.hub.read())?.files, await sandbox.keysWith('incoming')]).toEqual([{}, []]);
});

test('the route commits only a whole folder, and only files that the sender may read', async () => {
  await using sandbox = await start({});
  await sandbox.hub.create();
  const folder = 'f'.repeat(16);
  const key = await sandbox.api.createKey('writer', [
    { Effect: 'Allow', Action: 's3:*', Resource: '*' },
    { Effect: 'Deny', Action: 's3:GetObject', Resource: 'arn:aws:s3:::bucket/*/copies/*' },
  ]);
  const publish = async (hub: Uploader, count: number) => {
    await sandbox.client.put({ bucket: 'bucket', key: `${stagingPrefix(model, folder)}a` }, Buffer.from('1'));
    const body = JSON.stringify({ folder, files: count, summary: 'Publish' });
    return await (await hub.fetch('/api/models/team/model/publish/main', { method: 'POST', body })).text();
  };
  expect(await publish(sandbox.hub, 2)).toContain('has 1 files instead of 2');
  expect(await publish(Uploader.of(sandbox.api, key), 1)).toContain('needs s3:GetObject');
  expect([(await sandbox.hub.read())?.files, await sandbox.keysWith('incoming')]).toEqual([{}, []]);
});

test('the server removes the copies if the client goes away', async () => {
  await using sandbox = await start({});
  const { hub, client, keysWith } = sandbox;
  await hub.create();
  const [folder, count, bytes] = ['f'.repeat(16), 200, 16 * MiB];
  const etag = await client.put(sandbox.object('large'), randomBytes(bytes));
  const source = { ...sandbox.object('large'), etag, bytes };
  for (let at = 0; at < count; at++)
    await client.copy(source, { bucket: 'bucket', key: `${stagingPrefix(model, folder)}${at}` }, {});
  const body = JSON.stringify({ folder, files: count, summary: 'Publish' });
  const reply = await hub.fetch('/api/models/team/model/publish/main', { method: 'POST', body });
  await reply.body?.cancel();
  await expect.poll(async () => (await keysWith('copies/')).length, { timeout: 8000 }).toBe(0);
  expect((await hub.read())?.files).toEqual({});
});

test('no file is replaced below a last file that only the repository has', async () => {
  await using sandbox = await start({ a: 'new' });
  const { cp, hub } = sandbox;
  await hub.create();
  await hub.commit([lines.file('a', 'old'), lines.file('.metadata', 'old')]);
  expect((await cp('-r', sandbox.url(), 'hf://team/model')).err).toContain('.metadata marks its folder as complete');
  await sandbox.putObjects({ '.metadata': 'new' });
  await cp('-r', sandbox.url(), 'hf://team/model');
  expect((await hub.read())?.files).toEqual({ a: 'new', '.metadata': 'new' });
});

async function startSite() {
  const site = await TestSite.start('site', {});
  const client = site.client();
  for (const Bucket of ['hub', 'runs']) await client.createBucket({ Bucket });
  const run = (line: string) => runCommand([...line.split(' '), '--dir', site.directory]);
  return { site, client, run, [Symbol.asyncDispose]: () => site[Symbol.asyncDispose]() };
}

test('a step without a commit, and one that has lost a file, need --force', async () => {
  await using started = await startSite();
  const { client, run } = started;
  for (const Key of ['1/a', '1/b', '2/a']) await client.putObject({ Bucket: 'runs', Key: `llama/${Key}`, Body: Key });
  await run('checkpoint commit s3://runs/llama/1/ --step 1');
  expect((await run('cp -r s3://runs/llama/1 hf://team/model')).code).toBe(0);
  expect((await run('cp -r s3://runs/llama/2 hf://team/model')).err).toContain('has no commit');
  await client.deleteObject({ Bucket: 'runs', Key: 'llama/1/b' });
  expect((await run('cp -r s3://runs/llama/1 hf://team/model')).err).toContain('b is missing');
  expect((await run('cp -r s3://runs/llama/2 hf://team/model --force')).code).toBe(0);
});

test('an encrypted object stays encrypted, unless the user allows otherwise', async () => {
  await using started = await startSite();
  const { site, client, run } = started;
  await client.putObject({ Bucket: 'runs', Key: 'weights', Body: weights, ServerSideEncryption: 'AES256' });
  const encryptionsOf = async (name: string) => {
    const keys = (await keysOf(client, `private/models/team/${name}/`)).filter((key) => !key.endsWith('.json'));
    return await Promise.all(
      keys.map(async (Key) => (await client.headObject({ Bucket: 'hub', Key })).ServerSideEncryption),
    );
  };
  for (const flag of ['--dry-run', '--public'])
    expect((await run(`cp s3://runs/weights hf://team/plain ${flag}`)).err).toContain('would lose that in bucket hub');
  expect(await keysOf(client, '')).toEqual([]);
  await run('cp s3://runs/weights hf://team/plain --allow-other-encryption');
  expect(await encryptionsOf('plain')).toEqual([undefined]);

  const Rules = [{ ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'AES256' as const } }];
  await client.putBucketEncryption({ Bucket: 'hub', ServerSideEncryptionConfiguration: { Rules } });
  await run('cp s3://runs/weights hf://team/sealed');
  expect(await encryptionsOf('sealed')).toEqual(['AES256']);
  expect(await readerOf(site).download('team/sealed/resolve/main/weights').digest).toBe(hash('sha256', weights));
});

test.for(['may', 'may not'])(
  'SSE-KMS needs the same key in any spelling, if the key %s read the default',
  async (may) => {
    await using started = await startSite();
    const { site, client, run } = started;
    for (const name of ['models', 'payroll']) await run(`encryption create-key ${name}`);
    const Rules = [
      { ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'aws:kms' as const, KMSMasterKeyID: 'alias/models' } },
    ];
    await client.putBucketEncryption({ Bucket: 'hub', ServerSideEncryptionConfiguration: { Rules } });
    const Action = may === 'may' ? 's3:*' : ['s3:GetObject', 's3:PutObject', 's3:DeleteObject', 's3:ListBucket'];
    const policy = JSON.stringify({ Statement: [{ Effect: 'Allow', Action, Resource: '*' }] });
    const key = await site.admin.createKey({ name: 'trainer', policy });
    const publish = async (Key: string) => {
      await client.putObject({ Bucket: 'runs', Key, Body: Key, ServerSideEncryption: 'aws:kms', SSEKMSKeyId: Key });
      return await runCommand(['cp', `s3://runs/${Key}`, 'hf://team/model'], {
        AWS_ENDPOINT_URL: site.server.endpoint,
        AWS_ACCESS_KEY_ID: key.accessKeyId,
        AWS_SECRET_ACCESS_KEY: key.secretAccessKey,
      });
    };
    expect((await publish('payroll')).err).toContain('SSE-KMS and the key payroll, and would lose that');
    expect((await keysOf(client, '')).filter((each) => each.endsWith('payroll'))).toEqual([]);
    expect(await publish('models')).toMatchObject({ code: 0 });
  },
);

test('an object with SSE-C is refused by its name', async () => {
  await using started = await startSite();
  const { client, run } = started;
  const sealed = { SSECustomerAlgorithm: 'AES256', SSECustomerKey: randomBytes(32).toString('base64') };
  await client.putObject({ Bucket: 'runs', Key: 'step/sealed', Body: '1', ...sealed });
  expect((await run('cp -r s3://runs/step hf://team/model')).err).toMatch(/step\/sealed.*SSE-C/);
  expect(await keysOf(client, '')).toEqual([]);
});
