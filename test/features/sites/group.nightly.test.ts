/** Groups of real servers: the commands, the S3 API after a join, and a site of several nodes. */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { CreateBucketCommand, HeadBucketCommand, ListBucketsCommand } from '@aws-sdk/client-s3';
import { expect, test } from 'vitest';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { startEtcd, whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { startJoinedSites, TestSite } from '../../support/joined-sites.ts';
import { runCommand, runWithText } from '../../support/run-command.ts';

const policy = JSON.stringify({
  Version: '2012-10-17',
  Statement: [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }],
});

const run = (site: TestSite, ...args: readonly string[]) => runCommand([...args, '--dir', site.directory]);

function accepts(site: TestSite, key: AccessKey): Promise<boolean> {
  return site
    .client(key)
    .send(new ListBucketsCommand())
    .then(
      () => true,
      (error: Error) => (error.name === 'InvalidAccessKeyId' ? false : Promise.reject(error)),
    );
}

async function filesWith(directory: string, secret: string): Promise<string[]> {
  const files = (await readdir(directory, { recursive: true, withFileTypes: true })).filter((each) => each.isFile());
  const found = await Promise.all(
    files.map(async (each) => (await readFile(join(each.parentPath, each.name))).includes(secret)),
  );
  return files.filter((_, at) => found[at]).map(({ name }) => name);
}

test('an empty site with data threads joins while it runs, and obeys the commands', async () => {
  await using a = await TestSite.start('a');
  await using b = await TestSite.start('b', { threads: 1 });
  const [root, oldRoot] = [a.server.credentials, b.server.credentials];
  const ann = await a.admin.createKey({ name: 'ann', policy });
  const invitation = String((await run(a, 'site', 'invite', 'b', '--as', 'a')).last.invitation);
  const { out } = await runWithText(['site', 'join', invitation, '--dir', b.directory]);
  expect(out).toContain('It now has the root key of site a');
  expect(await Promise.all([root, ann, oldRoot].map((key) => accepts(b, key)))).toEqual([true, true, false]);
  await b.client().send(new CreateBucketCommand({ Bucket: 'local' }));
  const { accountId } = await a.admin.status();
  await b.client().send(new HeadBucketCommand({ Bucket: 'local', ExpectedBucketOwner: accountId }));

  expect((await run(b, 'key', 'set', ann.accessKeyId, '--admin', 'full')).err).toContain('Run the command at site a');
  expect((await run(a, 'key', 'replace-root')).err).toContain('must have the same root key');
  expect((await run(b, 'key', 'set', ann.accessKeyId, '--disable')).last).toMatchObject({ state: 'disabled' });
  const bob = await a.admin.createKey({ name: 'bob', policy });
  await expect.poll(() => accepts(b, bob)).toBe(true);
  expect([await accepts(a, ann), await accepts(b, ann)]).toEqual([false, false]);
  await run(a, 'key', 'set', ann.accessKeyId, '--enable');
  expect((await run(b, 'site', 'limit', 'a', '10MiB')).last.sites).toMatchObject([
    { limitBytesPerSecond: 10 << 20 },
    {},
  ]);

  await b.stop();
  expect(await filesWith(b.directory, oldRoot.secretAccessKey)).toEqual([]);
  expect(await filesWith(b.directory, root.secretAccessKey)).toEqual(['root-key.json', 'root-key.json']);
  expect(await filesWith(b.directory, ann.secretAccessKey)).toEqual([]);
  await expect(a.admin.removeKey({ accessKeyId: bob.accessKeyId })).rejects.toThrow('site b may still honor');
  await b.start({ threads: 0 });
  expect(await Promise.all([root, ann, bob].map((key) => accepts(b, key)))).toEqual([true, true, false]);
  expect(await b.admin.status()).toMatchObject({ accountId, problems: [] });

  expect((await run(b, 'site', 'take-over')).last).toEqual({ from: 'a', to: 'b', kind: 'planned' });
  expect((await run(a, 'key', 'set', ann.accessKeyId, '--admin', 'full')).err).toContain('Run the command at site b');
  const back = await runWithText(['site', 'take-over', '--dir', a.directory]);
  expect(back.out).toBe("The group's home has moved from site b to site a.\n");
  expect((await runWithText(['site', 'ls', '--dir', a.directory])).out).toMatch(/CLOCK.*in step/s);

  await run(a, 'site', 'rm', 'b');
  await expect.poll(async () => (await b.admin.status()).problems.join()).toContain('copyset site leave');
  expect((await run(b, 'site', 'leave')).code).toBe(0);
  await b.admin.removeKey({ accessKeyId: ann.accessKeyId });
  expect(b.log.join()).toContain('admin:joinSite');
  expect([...a.log, ...b.log].join()).not.toContain(invitation);
});

test('a site with buckets joins after it has been given the root key as the error says', async () => {
  await using a = await TestSite.start('a');
  await using b = await TestSite.start('b');
  await b.admin.createBucket({ bucket: 'kept' });
  const bob = await b.admin.createKey({ name: 'bob', policy });
  await expect(a.admit(b)).rejects.toThrow('because it has buckets');

  const { accessKeyId: rootAccessKeyId, secretAccessKey } = a.server.credentials;
  await b.admin.replaceRootKey({ secretAccessKey });
  await expect(a.admit(b)).rejects.toThrow('start them with the new root key first');
  await b.stop();
  await b.start({ rootAccessKeyId, rootSecretKey: secretAccessKey });
  await a.admit(b);
  await b.client(bob).send(new HeadBucketCommand({ Bucket: 'kept' }));
  expect(await accepts(a, bob)).toBe(true);
});

const missing = whyNoEtcd();

test.skipIf(missing !== undefined)(
  `a member migrates to etcd, gains a node and loses its first one${missing ? `, skipped: ${missing}` : ''}`,
  async () => {
    await using stack = new AsyncDisposableStack();
    const etcd = stack.adopt(await startEtcd(), (running) => running.stop());
    const catalog = `etcd://${etcd.endpoint}/b`;
    const { a, b } = stack.use(await startJoinedSites(['a', 'b']));
    const { accessKeyId: rootAccessKeyId, secretAccessKey: rootSecretKey } = a.server.credentials;
    const node = { catalog, rootAccessKeyId, rootSecretKey };
    const seenByHome = async () => (await a.admin.listSites()).sites[1];
    const addresses = (await seenByHome())?.addresses;
    await b.stop();
    expect((await run(b, 'catalog', 'migrate', catalog)).code).toBe(0);
    await b.start({ ...node, nodeName: 'first' });
    expect((await b.admin.listSites()).sites[1]).toMatchObject({ name: 'b', addresses });

    const second = stack.use(await TestSite.start('second', { ...node, nodeName: 'second' }));
    await expect.poll(async () => (await seenByHome())?.addresses).toHaveLength(2);
    expect((await second.admin.status()).accountId).toBe((await a.admin.status()).accountId);
    const ann = await a.admin.createKey({ name: 'ann', policy });
    await expect.poll(() => accepts(second, ann)).toBe(true);

    await b.stop();
    const stoppedAtMs = Date.now();
    await a.admin.removeKey({ accessKeyId: ann.accessKeyId });
    await expect.poll(() => accepts(second, ann)).toBe(false);
    await expect.poll(async () => (await seenByHome())?.lastContactMs).toBeGreaterThan(stoppedAtMs);
  },
);
