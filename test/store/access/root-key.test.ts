/**
 * Mistakes of an operator who replaces the root key. test/features/sites/stolen-node.virtual.nightly.test.ts follows
 * the guide.
 */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { remedyByHand } from '../../support/advice.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runWithText } from '../../support/run-command.ts';

const policy = JSON.stringify({ Statement: { Effect: 'Allow', Action: 's3:*', Resource: '*' } });

/** Runs the command, and resolves with what it prints. */
async function replace({ directory }: TestSite, secret?: string): Promise<string> {
  const file = join(directory, '..', 'secret');
  await writeFile(file, secret ?? '');
  const args = ['key', 'replace-root', '--dir', directory, ...(secret ? ['--root-secret-key-file', file] : [])];
  const { out, err } = await runWithText(
    args,
    { AWS_ACCESS_KEY_ID: undefined, AWS_SECRET_ACCESS_KEY: undefined },
    true,
  );
  return out + err;
}

async function restart(site: TestSite, rootSecretKey?: string): Promise<void> {
  await site.stop();
  await site.start(rootSecretKey === undefined ? {} : { rootAccessKeyId: 'ROOT', rootSecretKey });
}

test('only a new secret replaces the root key, and only a finished replacement is confirmed', async () => {
  await using site = await TestSite.start('a');
  const stolen = site.server.credentials.secretAccessKey;
  expect(await replace(site, stolen)).toContain('the secret between nodes has never been replaced');
  await replace(site, 'the-second-secret');
  expect(await replace(site, stolen)).toContain('The old root key stays valid');
  await replace(site, 'the-second-secret');
  await restart(site);
  expect(await replace(site, 'the-second-secret')).toContain('runs with that root key already');
  expect((await site.admin.status({})).problems).toEqual([]);

  // A refused command leaves the one before it in force.
  const printed = await replace(site);
  expect(printed).toContain('Do not repeat the command');
  expect(await replace(site, stolen)).toContain('has been replaced, and cannot be used again');
  await restart(site);
  const { accessKeyId } = JSON.parse(await readFile(join(site.directory, 'root-key.json'), 'utf8'));
  expect(printed).toContain(`new root key ${accessKeyId}`);
  expect(site.server.credentials.secretAccessKey).not.toBeOneOf([stolen, 'the-second-secret']);
});

test('an older or damaged root-key.json does not overwrite the copies of the current key', async () => {
  await using site = await TestSite.start('a');
  const path = join(site.directory, 'root-key.json');
  const older = await readFile(path, 'utf8');
  await replace(site, 'the-second-secret');
  await restart(site);
  const current = await readFile(path, 'utf8');
  for (const text of [older, current.replace('second', 'recond')]) {
    await writeFile(path, text);
    await restart(site);
    expect(await readFile(path, 'utf8')).toBe(current);
  }
});

test('status reports a root key that was changed without the command, and both remedies work', async () => {
  await using site = await TestSite.start('a', { rootAccessKeyId: 'ROOT', rootSecretKey: 'the-first-secret' });
  const status = () => site.admin.status({});
  const ann = await site.admin.createKey({ name: 'ann', policy });
  await restart(site, 'the-second-secret');
  expect(await replace(site, 'the-second-secret')).toContain('previous root key');
  const { message } = await remedyByHand('root_key.unknown', status, () => restart(site, 'the-first-secret'));
  expect(message).toContain(ann.accessKeyId);
  await replace(site, 'the-second-secret');
  await restart(site, 'the-second-secret');
  await site.client(ann).listBuckets();

  await restart(site, 'the-third-secret');
  await remedyByHand('root_key.unknown', status, async () => {
    await site.admin.removeKey({ accessKeyId: ann.accessKeyId });
    await site.client(await site.admin.createKey({ name: 'ann', policy })).listBuckets();
  });
});

test('status and doctor warn of a well-known root key at an open port, until it is replaced', async () => {
  const settings = { rootAccessKeyId: 'ROOT', rootSecretKey: 'minioadmin', listen: '0.0.0.0:0' };
  await using site = await TestSite.start('a', settings);
  const variables = { COPYSET_ROOT_ACCESS_KEY_ID: 'ROOT', COPYSET_ROOT_SECRET_KEY: 'minioadmin' };
  const doctor = async (listen: string) =>
    (await runWithText(['doctor', '--dir', site.directory, '--listen', listen], variables)).out;
  expect(await doctor('0.0.0.0:0')).toContain('well known');
  await site.stop();
  expect(await doctor('0.0.0.0:0')).toContain('well known');
  expect(await doctor('127.0.0.1:0')).not.toContain('well known');
  await site.start();
  await remedyByHand(
    'root_key.well_known',
    () => site.admin.status({}),
    async () => {
      await replace(site, 'the-second-secret');
      await restart(site, 'the-second-secret');
    },
  );
});
