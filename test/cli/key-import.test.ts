/** `copyset key import` with a server. move-from-minio.nightly.test.ts checks the rights against a real MinIO. */
import { mkdtemp, rm, truncate } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { S3Client } from '../support/client.ts';
import { type DevProcess, startDev } from '../support/dev-process.ts';
import { writeIamExport } from '../support/iam-export.ts';
import { runCommand, runWithText } from '../support/run-command.ts';

let folder: string;
let dev: DevProcess;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-key-import-'));
  dev = await startDev(join(folder, 'store'));
});

afterAll(async () => {
  await dev.end();
  await rm(folder, { recursive: true });
});

const secretKey = 'the old secret';
const user = { secretKey, status: 'enabled' };
const accountOf = (parent: string, claims = {}) => ({
  parent,
  secretKey,
  status: 'on',
  claims: { 'sa-policy': 'inherited-policy', ...claims },
});
const everything = { Effect: 'Allow', Action: 's3:*', Resource: 'arn:aws:s3:::*' };
const policies = { all: { Statement: [everything] }, none: { Statement: [{ ...everything, Effect: 'Deny' }] } };
const all = { policy: 'all' };
const command = (...words: string[]) => ['key', ...words, '--dir', join(folder, 'store')];

async function importing(files: Parameters<typeof writeIamExport>[1]): Promise<string[]> {
  await writeIamExport(join(folder, 'iam.zip'), { policies, ...files });
  return command('import', join(folder, 'iam.zip'));
}

async function resultsOf(args: readonly string[]) {
  const { keys } = (await runCommand([...args, '--yes'])).last as { keys: { accessKeyId: string; result: string }[] };
  return Object.fromEntries(keys.map(({ accessKeyId, result }) => [accessKeyId, result]));
}

async function works(accessKeyId: string): Promise<boolean> {
  using client = new S3Client({ endpoint: dev.ready.endpoint, accessKeyId, secretAccessKey: secretKey });
  return (await client.ask({ method: 'GET', target: '/' })).status === 200;
}

test('keys are created only after a preview, which shows no secret', async () => {
  const args = await importing({ users: { ann: user }, user_mappings: { ann: all } });
  expect(await runCommand(args)).toMatchObject({ code: 3, last: { imported: false } });
  expect(await runCommand([...args, '--dry-run', '--yes'])).toMatchObject({ code: 0, last: { imported: false } });
  expect(await runWithText(args, {}, true, async () => 'n')).toMatchObject({ code: 3 });
  expect(await works('ann')).toBe(false);
  const confirmed = await runWithText(args, {}, true, async () => 'y');
  expect(confirmed).toMatchObject({ code: 0, err: expect.stringMatching(/ann +active/) });
  expect(await works('ann')).toBe(true);
  const again = await runCommand(args);
  expect(again).toMatchObject({ code: 0, last: { keys: [{ result: 'exists', problems: [] }] } });
  expect(JSON.stringify([confirmed, again])).not.toContain(secretKey);
});

test('a service account gets no rights from an unknown user, or from another key with the id of its user', async () => {
  await resultsOf(await importing({ users: { bob: user }, user_mappings: { bob: all } }));
  const root = dev.ready.accessKeyId;
  const svcaccts = {
    'of-bob': accountOf('bob'),
    'of-root': accountOf('boss'),
    'of-nobody': accountOf('nobody'),
    'of-openid': accountOf('boss', { roleArn: 'arn:minio:iam:::role/guests' }),
    'of-clash': accountOf(root),
  };
  const { 'of-bob': ofBob, ...others } = svcaccts;
  const later = await importing({ users: { bob: user }, svcaccts: { 'of-bob': ofBob } });
  expect((await runWithText([...later, '--yes'])).out).toContain(
    'of-bob: it would get the rights that the key bob has',
  );
  const args = await importing({ users: { [root]: user }, svcaccts: others });
  expect(await resultsOf([...args, '--minio-root', 'boss'])).toEqual({
    [root]: 'refused',
    'of-root': 'active',
    'of-nobody': 'refused',
    'of-openid': 'disabled',
    'of-clash': 'refused',
  });
  await runCommand(command('set', 'of-openid', '--enable'));
  const ids = Object.keys(svcaccts);
  expect(await Promise.all(ids.map(works))).toEqual(ids.map((id) => id === 'of-root'));
});

test('the Deny of a group counts, whatever its name is', async () => {
  const groups = { constructor: { status: 'enabled', members: ['cat'] } };
  const group_mappings = { constructor: { policy: 'none' } };
  const args = await importing({ users: { cat: user }, user_mappings: { cat: all }, groups, group_mappings });
  expect([await resultsOf(args), await works('cat')]).toEqual([{ cat: 'active' }, false]);
});

test("a key that is enabled later has the Deny of its user's disabled group, and not its Allow", async () => {
  const members = ['gil', 'fay'];
  const mixed = { Statement: [everything, { ...everything, Effect: 'Deny', Action: 's3:CreateBucket' }] };
  const args = await importing({
    policies: { ...policies, mixed },
    users: { gil: user, fay: user },
    svcaccts: { 'of-gil': accountOf('gil') },
    user_mappings: { gil: all },
    groups: { former: { status: 'disabled', members } },
    group_mappings: { former: { policy: 'mixed' } },
  });
  expect(await resultsOf(args)).toEqual({ gil: 'disabled', fay: 'disabled', 'of-gil': 'active' });
  for (const id of members) await runCommand(command('set', id, '--enable'));
  expect(await Promise.all(members.map(works))).toEqual([true, false]);
  for (const accessKeyId of ['gil', 'of-gil']) {
    using client = new S3Client({ endpoint: dev.ready.endpoint, accessKeyId, secretAccessKey: secretKey });
    expect((await client.ask({ method: 'PUT', target: '/denied' })).status).toBe(403);
  }
});

test('the preview warns of a well-known secret', async () => {
  const { out } = await runWithText(
    await importing({ users: { minio: { ...user, secretKey: 'minio123' }, eve: user } }),
  );
  expect(out.match(/Warning: \w+/g)).toEqual(['Warning: minio']);
});

test('a service account that has the id of another key gets nothing from that', async () => {
  const create = async (name: string) =>
    String((await runCommand(command('create', name, '--admin', 'read-only'))).last.accessKeyId);
  const [deleted, living] = [await create('payroll'), await create('staff')];
  const role = ['role', 'create', 'pay', '--key', deleted, '--admin', 'read-only', '--dir', join(folder, 'store')];
  expect(await runCommand(role)).toMatchObject({ code: 0, err: '' });
  await runCommand(command('rm', deleted, '--yes'));
  const svcaccts = { [deleted]: accountOf('staff'), [living]: accountOf('staff') };
  const results = await resultsOf(await importing({ users: { staff: user }, svcaccts }));
  expect(results).toEqual({ staff: 'disabled', [deleted]: 'refused', [living]: 'exists' });
});

test('a key whose name is taken stays disabled', async () => {
  await runCommand(command('create', 'dan', '--admin', 'read-only'));
  expect(await resultsOf(await importing({ users: { dan: user } }))).toEqual({ dan: 'disabled' });
});

test('a repeated import does not bring back a key that was deleted', async () => {
  const files = { users: { hal: user, ida: user }, user_mappings: { hal: all, ida: all } };
  const args = await importing({ ...files, svcaccts: { 'of-hal': accountOf('hal'), 'of-ida': accountOf('ida') } });
  await resultsOf(args);
  for (const id of ['hal', 'of-ida']) await runCommand(command('rm', id, '--yes'));
  expect(await runWithText([...args, '--yes'])).toMatchObject({
    code: 3,
    out: expect.stringContaining('hal: an earlier import may have created it'),
  });
  expect(await Promise.all(['hal', 'of-hal', 'ida', 'of-ida'].map(works))).toEqual([false, false, true, false]);
});

test('an incomplete file is refused', async () => {
  const args = await importing({ users: { eve: user } });
  await truncate(join(folder, 'iam.zip'), 400);
  expect(await runCommand(args)).toMatchObject({ code: 2, err: expect.stringContaining('complete ZIP') });
});
