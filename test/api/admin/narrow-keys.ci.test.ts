/** A narrow key learns no names of other objects from the admin API, and cannot create keys without end. */
import { randomBytes } from 'node:crypto';
import { mkdtemp } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type AdminClient, connectAdmin } from '../../../src/clients/admin/client.ts';
import '../../../src/server/start.ts';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { runCommand } from '../../support/run-command.ts';
import { copiesOn, flipByte } from '../../support/segment-frames.ts';
import { policy } from './remote-store.ts';

const keys = ['other/b', 'team/a'];
const narrow = policy(
  { Action: ['admin:ReadOnly', 'admin:createKey', 'admin:undoDeletes', 'admin:forgetDeleted'] },
  { Action: 's3:ListBucket', Condition: { StringLike: { 's3:prefix': 'team/*' } } },
);
let sites: Awaited<ReturnType<typeof startJoinedSites<'a' | 'b'>>>;

beforeAll(async () => {
  sites = await startJoinedSites(['a', 'b']);
});
afterAll(() => sites[Symbol.asyncDispose]());

async function connect(parent?: string): Promise<AdminClient & { readonly id: string }> {
  const credentials = await sites.a.admin.createKey({ name: 'ann', policy: narrow, ...(parent && { parent }) });
  const url = (await sites.a.admin.status()).admin as string;
  return { ...connectAdmin({ url, credentials }), id: credentials.accessKeyId };
}

const keysOf = (items: readonly { readonly key: string }[] = []) => items.map(({ key }) => key);

test('conflicts that the key may not list are left out', async () => {
  const { a, b } = sites;
  await a.admin.createBucket({ bucket: 'shared' });
  await runCommand(['bucket', 'replicate', 'shared', '--sites', 'b', '--multi-primary', '--dir', a.directory]);
  await a.stop();
  for (const Key of keys) await b.client().putObject({ Bucket: 'shared', Key, Body: 'b' });
  await b.stop();
  await a.start();
  for (const Key of keys) await a.client().putObject({ Bucket: 'shared', Key, Body: 'a' });
  await b.start();
  await expect.poll(async () => keysOf(await Array.fromAsync(a.admin.listConflicts()))).toEqual(keys);
  expect(keysOf(await Array.fromAsync((await connect()).listConflicts()))).toEqual(['team/a']);
});

test('a key can undo and forget only the deletes of objects that it may list', async () => {
  const [bucket, { a, b }] = ['shared', sites];
  for (const Key of keys) await b.client().deleteObject({ Bucket: bucket, Key });
  const ann = await connect();
  const undo = (prefix: string) => Array.fromAsync(ann.undoDeletes({ bucket, prefix, sinceMs: 0 }));
  for (const prefix of ['', 'other/']) {
    await expect(undo(prefix)).rejects.toThrow('may not list');
    await expect(ann.forgetDeleted({ bucket, prefix })).rejects.toThrow('may not list');
  }
  expect((await undo('team/')).at(-1)).toMatchObject({ restored: 1 });
  expect((await ann.forgetDeleted({ bucket, prefix: 'team/' })).versions).toBeGreaterThan(0);
  expect((await a.client().listObjectsV2({ Bucket: bucket })).Contents).toMatchObject([{ Key: 'team/a' }]);
});

test('lost objects that the key may not list are reported without their names', async () => {
  const { admin } = sites.a;
  await admin.createBucket({ bucket: 'lost' });
  for (const Key of keys) await sites.a.client().putObject({ Bucket: 'lost', Key, Body: randomBytes(100_000) });
  for (const { path } of (await admin.status()).volumes)
    for (const copy of (await copiesOn(path)).values()) if (copy.payloadBytes === 100_000) await flipByte(copy, 7);
  await Array.fromAsync(admin.scrub()).catch(() => undefined);
  await expect.poll(async () => keysOf((await admin.status()).lost?.examples)).toEqual(keys);
  const ann = await connect();
  expect(keysOf(await Array.fromAsync(ann.lostObjects()))).toEqual(['(hidden)', 'team/a']);
  expect(keysOf((await ann.status()).lost?.examples)).toEqual(['(hidden)', 'team/a']);
});

test('objects that cannot be copied to a target are reported without the names that the key may not list', async () => {
  const { admin, directory } = sites.a;
  await admin.createBucket({ bucket: 'copied' });
  // No file can have such a name.
  for (const key of keys) await sites.a.client().putObject({ Bucket: 'copied', Key: `${key}//x`, Body: 'a' });
  await admin.addTarget({ name: 'files', bucket: 'copied', url: join(directory, '..', 'files') });
  await expect.poll(() => Array.fromAsync(admin.listUncopied({ name: 'files' }))).toHaveLength(2);
  const listed = await Array.fromAsync((await connect()).listUncopied({ name: 'files' }));
  expect(keysOf(listed).toSorted()).toEqual(['(hidden)', 'team/a//x']);
  expect(JSON.stringify(listed)).not.toContain('other/b');
});

test('the texts of problems and the findings of jobs name no object that the key may not list', async () => {
  const { a, b } = sites;
  await a.admin.createBucket({ bucket: 'emptied' });
  await a.admin.replicateBucket({ bucket: 'emptied', sites: ['a', 'b'] });
  await expect.poll(() => b.client().headBucket({ Bucket: 'emptied' })).toBeDefined();
  const Objects = Array.from({ length: 120 }, (_, at) => ({ Key: `other/merger/${at}` }));
  for (const { Key } of Objects) await a.client().putObject({ Bucket: 'emptied', Key, Body: 'a' });
  await expect.poll(async () => (await b.client().listObjectsV2({ Bucket: 'emptied' })).KeyCount).toBe(120);
  await a.client().deleteObjects({ Bucket: 'emptied', Delete: { Objects } });
  await expect.poll(async () => JSON.stringify(await b.admin.status())).toContain('other/merger');
  const credentials = await a.admin.createKey({ name: 'ann', policy: narrow });
  const atB = connectAdmin({ url: (await b.admin.status()).admin as string, credentials });
  await expect.poll(async () => JSON.stringify(await atB.status())).toContain('data.mass_deletion');
  expect(JSON.stringify(await atB.status())).not.toContain('merger');

  // An earlier test has damaged the objects of this bucket.
  const backup = { url: join(a.directory, '..'), secret: 'a'.repeat(64) };
  const reports = await Array.fromAsync(a.admin.createBackup({ ...backup, url: await mkdtemp(join(backup.url, 'b')) }));
  expect(JSON.stringify(reports)).toContain('other/b');
  const followed = await Array.fromAsync((await connect()).followJob({ job: reports[0]?.id ?? '' }));
  expect(followed.flatMap(({ findings = [] }) => findings)).not.toEqual([]);
  expect(JSON.stringify(followed)).not.toContain('other/b');
});

test('a key and the keys under it can create 100 keys', async () => {
  const ann = await connect();
  const child = await connect(ann.id);
  const input = { name: 'job', policy: narrow };
  for (let count = 1; count < 99; count++) await sites.a.admin.createKey({ ...input, parent: ann.id });
  await child.createKey(input);
  for (const each of [ann, child]) await expect(each.createKey(input)).rejects.toThrow('100 keys under it');
});
