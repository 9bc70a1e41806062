/** A repeated import copies only what has changed at the source, although each run here has a new machine. */
import { afterEach, beforeEach, expect, test } from 'vitest';
import { CommandSandbox } from '../../../../test/support/command-sandbox.ts';
import { ImportRecord, recordName, versionEntry } from './import-record.ts';
import { setVersioning } from './s3-objects.ts';

let source: CommandSandbox;
let target: CommandSandbox;
let runs = 0;

beforeEach(async () => {
  [source, target] = await Promise.all([CommandSandbox.start(), CommandSandbox.start()]);
});

afterEach(async () => {
  for (const box of [source, target]) await box[Symbol.asyncDispose]();
});

async function importOf(url: string, ...flags: readonly string[]) {
  const from = ['--from-endpoint', source.proxy.endpoint, '--from-credentials', await source.credentialsFile()];
  runs += 1;
  return target.run('import', url, url, ...from, '--state-dir', target.path(`../state-${runs}`), ...flags);
}

const runImport = (...flags: readonly string[]) => importOf('s3://bucket', ...flags);
const record = { bucket: 'bucket', key: recordName };

test.each([false, true])('a deleted object returns only if the source changes it (versions: %s)', async (versions) => {
  if (versions) await setVersioning(source.client, 'bucket', 'Enabled');
  await source.putObjects({ changed: 'old', deleted: 'old', 't/a': 'old', 't/_SUCCESS': '' });
  await runImport();
  expect((await target.run('rm', '-r', '--versions', '--yes', target.url())).code).toBe(0);
  await source.putObjects({ changed: 'new', 't/added': 'new' });
  expect(await runImport()).toMatchObject({ code: 3, last: { copied: 2, hidden: 3, failed: 1 } });
  expect(await importOf(source.url())).toMatchObject({ code: 0, last: { copied: 0, hidden: 3 } });
  const [page] = await Array.fromAsync(target.client.listVersions('bucket'));
  expect(page?.objects.map(({ key }) => key)).toEqual([recordName, 'home/changed', 'home/t/added']);
  expect(await runImport('--overwrite')).toMatchObject({ code: 0, last: { overwritten: 3 } });
  expect(await target.objects()).toEqual(await source.objects());
});

test.each([
  ['import', false],
  ['import', true],
  ['export', false],
])('%s fails while all copies in its target are deleted (versions: %s)', async (command, versions) => {
  const to = ['--to-endpoint', target.proxy.endpoint, '--to-credentials', await target.credentialsFile()];
  const run = (...flags: readonly string[]) =>
    command === 'import' ? runImport(...flags) : source.run('export', source.url(), target.url(), ...to, ...flags);
  if (versions) await setVersioning(source.client, 'bucket', 'Enabled');
  await source.putObjects({ a: 'a', b: 'b' });
  await run();
  await target.putObjects({ own: 'own' });
  await target.client.delete(target.object('a'));
  expect(await run()).toMatchObject({ code: 0, last: { hidden: 1 } });
  await target.client.delete(target.object('b'));
  const error = { code: 'conflict', message: expect.stringContaining('--overwrite') };
  const lines = expect.arrayContaining([expect.objectContaining({ error })]);
  const failed = { code: 3, lines, last: { state: 'failed', hidden: 2 } };
  for (const flags of [['--dry-run'], [], []]) expect(await run(...flags)).toMatchObject(failed);
  expect((await run('--overwrite')).code).toBe(0);
  expect(await target.objects()).toEqual({ a: 'a', b: 'b', own: 'own' });
});

test.each([false, true])('--delete spares a checkpoint that is marked to be kept (versions: %s)', async (versions) => {
  if (versions) await setVersioning(source.client, 'bucket', 'Enabled');
  const kept = { 'step-1/w': 'w', 'step-1/.metadata': '', '-1.pt': 'w' };
  await source.putObjects({ ...kept, 'step-10/w': 'w', 'step-11/w': 'w' });
  await runImport();
  const marks = { '.copyset/always-keep/step-1': '', '.copyset/always-keep/-1.pt': '' };
  await target.putObjects(marks);
  for (const name of [...Object.keys(kept), 'step-10/w'])
    expect((await source.run('rm', source.url(name), ...(versions ? ['--versions', '--yes'] : []))).code).toBe(0);
  const err = expect.stringContaining('step-1/ is marked to be kept');
  expect(await runImport('--delete')).toMatchObject({ code: 0, err, last: { deleted: 1, gone: 3 } });
  expect(await target.objects()).toEqual({ ...kept, ...marks, 'step-11/w': 'w' });
  await target.client.delete(target.object('.copyset/always-keep/step-1'));
  expect(await runImport('--delete')).toMatchObject({ code: 0, last: { deleted: 2, gone: 1 } });
});

test('the import of a folder adds nothing to it, and a later import of more knows what it has copied', async () => {
  await source.putObjects({ 'step-1/a': 'a', 'step-1/.metadata': '', 'step-2/a': 'a' });
  await importOf(source.url('step-1/'));
  expect(await target.api.keys()).toEqual([recordName, 'home/step-1/.metadata', 'home/step-1/a']);
  expect((await target.run('rm', '-r', '--yes', target.url('step-1/'))).code).toBe(0);
  expect(await runImport()).toMatchObject({ code: 3, last: { copied: 1, hidden: 2, failed: 1 } });
});

test.each([false, true])('a narrow key keeps the record as far out as it may (lists all: %s)', async (listsAll) => {
  await source.putObjects({ 'step-1/a': 'a' });
  await target.allowOnly('ListBucket', 'GetObject', 'PutObject');
  if (listsAll)
    await target.usePolicy([
      { Effect: 'Allow', Action: 's3:*', Resource: ['arn:aws:s3:::bucket', 'arn:aws:s3:::bucket/home/*'] },
    ]);
  expect((await importOf(source.url('step-1/'))).code).toBe(0);
  await target.client.delete(target.object('step-1/a'));
  expect(await importOf(source.url())).toMatchObject({ code: 3, last: { copied: 0, hidden: 1, failed: 1 } });
  expect(await target.api.keys()).toEqual([`home/${recordName}`]);
});

test('a removed public policy does not return, even if the record is lost', async () => {
  const policy = (Action: string) =>
    JSON.stringify({ Statement: [{ Effect: 'Allow', Principal: '*', Action, Resource: 'arn:aws:s3:::bucket/*' }] });
  const present = () => target.client.getBucketSetting('bucket', 'policy');
  await source.putObjects({ a: 'a' });
  for (const action of ['s3:GetObjectTagging', 's3:GetObject']) {
    await source.client.putBucketSetting('bucket', 'policy', policy(action));
    await runImport();
    expect(await present()).toContain(`"${action}"`);
  }
  await target.client.putBucketSetting('bucket', 'policy', undefined);
  for (let run = 0; run < 2; run++) {
    expect((await runImport()).last.settings).toMatchObject([{ setting: 'bucket policy', result: 'not copied' }]);
    expect(await present()).toBeUndefined();
    await target.client.delete(record);
  }
});

test('tags that were changed in the target stay until the source changes them', async () => {
  const path = source.object('a');
  await source.client.put(path, Buffer.from('a'), { tags: { public: 'yes' } });
  await runImport();
  await target.client.putTags(path, {});
  await runImport();
  expect(await target.client.getTags(path)).toEqual({});
  await source.client.putTags(path, { stage: 'final' });
  await runImport();
  expect(await target.client.getTags(path)).toEqual({ stage: 'final' });
});

test('a last file returns although the import that removed it could not record that', async () => {
  await source.putObjects({ a: 'old', _SUCCESS: '' });
  await runImport();
  await source.putObjects({ a: 'new' });
  target.proxy.decide = (asked) => (asked.method === 'PUT' && !asked.target.endsWith('/a') ? 'full' : undefined);
  expect((await runImport()).code).toBe(3);
  expect(await target.objects()).toEqual({ a: 'new' });
  target.proxy.decide = () => undefined;
  await source.putObjects({ 'other/b': 'b' });
  expect((await importOf(source.url('other/'))).code).toBe(0);
  expect((await runImport()).code).toBe(0);
  expect(await target.objects()).toEqual(await source.objects());
});

test('an import fails if it may not keep its record, or finds something else there', async () => {
  await source.putObjects({ a: 'a' });
  target.proxy.decide = (asked) => (asked.method === 'PUT' && asked.target.includes('imported') ? 'deny' : undefined);
  expect(await runImport()).toMatchObject({ code: 3, last: { copied: 1, failed: 1 } });
  await target.client.put(record, Buffer.from('other'));
  expect((await runImport()).err).toContain('is not the record of an import');
});

test('two imports at once keep the entries of both', async () => {
  const open = () => ImportRecord.open(target.client, { bucket: 'bucket', key: '' }, { exists: true });
  using one = await open();
  using other = await open();
  one.set('one', '1');
  other.set('other', '2');
  await one.save();
  await other.save();
  using later = await open();
  expect([later.is('one', '1'), later.is('other', '2'), later.has('third')]).toEqual([true, true, false]);
});

/** Buckets hold records like this one, so never change it. */
const storedExample = [
  '4353494d504f525400000001',
  '3f1d0d135abb8f0000000000',
  '8e4f8ea8f0f2e26d92c1cdfd',
  '3a2f2b6b8b3a39934f53cda1',
];

test('the stored example keeps its meaning', async () => {
  await target.client.put(record, Buffer.from(storedExample.join(''), 'hex'));
  using stored = await ImportRecord.open(target.client, { bucket: 'bucket', key: '' }, { exists: true });
  expect(stored.is(versionEntry({ bucket: 'bucket', key: 'Zoë/a' }, 'origin'), '[]')).toBe(true);
  expect([stored.isAsLeft('versioning', 'Enabled'), stored.isAsLeft('versioning', '')]).toEqual([true, false]);
  expect(stored.isAsLeft('policy', '')).toBe(true);
});
