/** Secrets of access keys: where they can be read, and what a new root key changes. */
import { mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { openS3Client } from '../../../src/clients/s3/open-s3-client.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { type DevProcess, startDev } from '../../support/dev-process.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runHere } from '../../support/run-command.ts';

const allowAll = JSON.stringify({ Statement: { Effect: 'Allow', Action: 's3:*', Resource: '*' } });

let directory: string;

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'copyset-secrets-'));
});

afterAll(() => rm(directory, { recursive: true }));

/** The error of a request with this key; undefined if it succeeds. */
async function errorOf({ ready }: DevProcess, key: AccessKey): Promise<string | undefined> {
  const client = openS3Client({ ...ready, credentials: key, clock: systemClock, random: systemRandom });
  try {
    await client.listBuckets();
    return undefined;
  } catch (error) {
    return (error as Error).message;
  } finally {
    client.close();
  }
}

/** Files below the directory that contain one of the texts. */
async function filesWith(texts: readonly string[]): Promise<string[]> {
  const names = await readdir(directory, { recursive: true });
  const found: string[] = [];
  for (const name of names) {
    if (!(await stat(join(directory, name))).isFile()) continue;
    const content = await readFile(join(directory, name));
    if (texts.some((text) => content.includes(text))) found.push(name);
  }
  return found;
}

test('secrets are only in the files of the root key, which can be replaced', async () => {
  const store = join(directory, 'store');
  const policy = join(directory, 'policy.json');
  const allow = { Effect: 'Allow', Action: 's3:ListAllMyBuckets', Resource: '*' };
  await writeFile(policy, JSON.stringify({ Version: '2012-10-17', Statement: allow }));
  const first = await startDev(store, '--log-level', 'debug');
  const created = await runHere('key', 'create', 'ann', '--policy', policy, '--json', '--dir', store);
  const key = JSON.parse(created.out) as AccessKey;
  const root = { accessKeyId: first.ready.accessKeyId, secretAccessKey: first.ready.secretAccessKey };
  const secrets = [key.secretAccessKey, root.secretAccessKey];
  const errors = [
    await errorOf(first, key),
    await errorOf(first, { ...key, accessKeyId: root.accessKeyId }),
    await errorOf(first, { ...root, accessKeyId: key.accessKeyId }),
  ];
  expect(errors).toEqual([undefined, expect.any(String), expect.any(String)]);
  const told = [
    ...errors,
    await (await fetch(`${first.ready.metrics}/metrics`)).text(),
    JSON.stringify(await first.status()),
    (await runHere('key', 'ls', '--json', '--dir', store)).out,
    (await runHere('config', 'show', '--dir', store)).out,
  ].join('\n');
  for (const secret of secrets) expect(told).not.toContain(secret);

  expect((await runHere('key', 'replace-root', '--dir', store)).code).toBe(0);
  expect(await errorOf(first, root)).toBeUndefined();
  await first.end();
  for (const secret of secrets) expect(first.err).not.toContain(secret);
  const isRootKeyFile = (name: string) => /(^|\/)(next-)?root-key\.json$/.test(name);
  expect((await filesWith(secrets)).filter((name) => !isRootKeyFile(name))).toEqual([]);

  await using second = await startDev(store);
  expect(second.ready.accessKeyId).not.toBe(root.accessKeyId);
  expect([await errorOf(second, key), await errorOf(second, second.ready)]).toEqual([undefined, undefined]);
  expect(await errorOf(second, root)).toEqual(expect.any(String));
  expect(await filesWith([root.secretAccessKey])).toEqual([]);
});

test('a second command that is interrupted leaves no key behind that the catalog has forgotten', async () => {
  await using site = await TestSite.start('a');
  const { credentials } = site.server;
  const ann = await site.admin.createKey({ name: 'ann', policy: allowAll });
  await site.admin.replaceRootKey({});
  // A directory in its place makes the second key impossible to save.
  const blockedPath = join(site.directory, 'next-root-key.json.new');
  await mkdir(join(blockedPath, 'entry'), { recursive: true });
  await expect(site.admin.replaceRootKey({})).rejects.toThrow();
  await site.stop();
  await site.start();
  expect(site.server.credentials).toEqual(credentials);
  await site.client(ann).listBuckets();
});

test('the log says if a root key that was not announced shuts out the other keys', async () => {
  const [store, secret] = [join(directory, 'other'), join(directory, 'secret')];
  const first = await startDev(store);
  await first.end();
  await writeFile(secret, 'another-secret-0123456789', { mode: 0o600 });
  const options = ['--root-access-key-id', 'ANOTHERROOT', '--root-secret-key-file', secret];
  await using second = await startDev(store, '--log-level', 'warn', ...options);
  expect(first.err).not.toContain('root key');
  await expect.poll(() => second.err).toContain('previous root key');
});
